package container

import (
	"bytes"
	"net"
	"path/filepath"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
)

// connect returns both ends of a connection.
func connect(t *testing.T) (ours, theirs *net.UnixConn) {
	t.Helper()
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "s"), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if ours, err = net.DialUnix("unix", nil, listener.Addr().(*net.UnixAddr)); err != nil {
		t.Fatal(err)
	}
	if theirs, err = listener.AcceptUnix(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ours.Close(); theirs.Close() })
	return ours, theirs
}

// initEnd is the init's end of a connection.
type initEnd struct {
	t    *testing.T
	conn *net.UnixConn
	in   *initwire.Reader
	out  *initwire.Writer
	line *initConn
	gone chan error
}

// takenUp imitates an ecs-init that connects to the agent, and returns ecs-init's end of the connection. received and
// acked say how much of the program's output the agent has already stored and acknowledged.
func takenUp(t *testing.T, c *container, received, acked initwire.Position) *initEnd {
	t.Helper()
	ours, theirs := connect(t)
	if err := theirs.SetDeadline(time.Now().Add(writeTimeout)); err != nil {
		t.Fatal(err)
	}
	e := &initEnd{t: t, conn: theirs, in: initwire.NewReader(theirs), out: initwire.NewWriter(theirs),
		line: newInitConn(ours), gone: make(chan error, 1)}
	if err := c.link.resume(e.line, received, acked); err != nil {
		t.Fatal(err)
	}
	go func() { e.gone <- c.link.listen(e.line) }()
	return e
}

// says reads the agent's next message, and checks that it has the expected kind and the expected stdout and stderr
// offsets.
func (e *initEnd) says(kind initwire.Kind, want initwire.Position) {
	e.t.Helper()
	f, err := e.in.Next()
	if err != nil || f.Kind != kind {
		e.t.Fatalf("got a frame of kind %d, %v, want %d", f.Kind, err, kind)
	}
	if got, err := f.Position(); err != nil || got != want {
		e.t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func (e *initEnd) send(kind initwire.Kind, from int64, data []byte) {
	e.t.Helper()
	if err := e.out.Data(kind, from, data, nil); err != nil {
		e.t.Fatal(err)
	}
}

// hangUp closes the connection once the agent has received everything.
func (e *initEnd) hangUp() {
	e.t.Helper()
	e.conn.CloseWrite()
	if err := <-e.gone; err == nil {
		e.t.Error("got an end of the program")
	}
	e.line.close()
	if f, err := e.in.Next(); err == nil {
		e.t.Errorf("got a frame of kind %d, want nothing more", f.Kind)
	}
}

// After a broken connection, init sends unacknowledged output again, and the agent takes
// only what it does not have. Small amounts are not acknowledged.
func TestABrokenConnectionLosesAndDoublesNothing(t *testing.T) {
	var stdout, stderr bytes.Buffer
	c := fakeContainer(t, fakeBackend{}, nil)
	c.assign(runtime.StartRequest{Output: runtime.Sink{Stdout: &stdout, Stderr: &stderr}}, nil)
	out, errs := make([]byte, ackAfter+7232), []byte("err")
	for i := range out {
		out[i] = byte(i % 251)
	}
	const first = 20_000

	e := takenUp(t, c, initwire.Position{}, initwire.Position{})
	e.says(initwire.KindResume, initwire.Position{})
	e.send(initwire.KindStdout, 0, out[:first])
	e.send(initwire.KindStderr, 0, errs)
	e.hangUp()

	e = takenUp(t, c, e.line.received, e.line.acked)
	e.says(initwire.KindResume, initwire.Position{})
	e.send(initwire.KindStdout, 0, out[:first/2])
	e.send(initwire.KindStdout, first/2, out[first/2:30_000]) // The agent already has the bytes before offset first.
	e.send(initwire.KindStderr, 0, errs)
	e.send(initwire.KindStdout, 30_000, out[30_000:])
	all := initwire.Position{Stdout: int64(len(out))} // The output on stderr is too short to be acknowledged.
	e.says(initwire.KindAck, all)
	e.hangUp()

	e = takenUp(t, c, e.line.received, e.line.acked)
	e.says(initwire.KindResume, all)
	e.hangUp()
	if !bytes.Equal(stdout.Bytes(), out) || stderr.String() != "err" {
		t.Errorf("got %d bytes and %q, want %d and each once", stdout.Len(), stderr.String(), len(out))
	}
}

// skips is an output buffer that also counts lost bytes. The runtime reports lost output by calling the Skip method.
type skips struct {
	bytes.Buffer
	lost int64
}

func (s *skips) Skip(n int64) { s.lost += n }

// A restarted agent can lose output that it has already acknowledged to ecs-init, for example if its copy on disk is
// damaged. ecs-init does not resend acknowledged output. The agent must report the lost bytes as soon as it reconnects,
// even if no more output arrives.
func TestAGapIsReportedThoughNoOutputFollows(t *testing.T) {
	var stdout, stderr skips
	c := fakeContainer(t, fakeBackend{}, nil)
	c.assign(runtime.StartRequest{Output: runtime.Sink{Stdout: &stdout, Stderr: &stderr}}, nil)
	ours, _ := connect(t)
	l, received := newInitConn(ours), initwire.Position{Stdout: 100, Stderr: 50}
	l.hello.Stdout, l.hello.Stderr = 70_000, 20
	if err := c.link.resume(l, received, received); err != nil {
		t.Fatal(err)
	}
	l.close()
	if stdout.lost != 69_900 || stderr.lost != 0 {
		t.Errorf("got %d and %d bytes lost, want 69900 and 0", stdout.lost, stderr.lost)
	}
}

// The agent has received 100 bytes of output, but ecs-init resumes at byte 70,000, so 69,900 bytes are lost. The first
// reconnect fails and the second succeeds. Both notice the lost bytes, but the loss must be counted only once.
func TestAGapIsCountedOnceThoughAReconnectionFails(t *testing.T) {
	var stdout skips
	c := fakeContainer(t, fakeBackend{}, nil)
	c.assign(runtime.StartRequest{Output: runtime.Sink{Stdout: &stdout, Stderr: &skips{}}}, nil)
	c.link.input.mu.eof = true // so that there is input to send again
	for _, broken := range []bool{true, false} {
		ours, _ := connect(t)
		l, received := newInitConn(ours), initwire.Position{Stdout: 100}
		l.hello.Stdout, l.mu.closed = 70_000, broken
		if err := c.link.resume(l, received, received); (err != nil) != broken {
			t.Fatalf("got %v, while the connection is broken: %t", err, broken)
		}
		l.close()
	}
	if stdout.lost != 69_900 {
		t.Errorf("got %d bytes lost, want 69900", stdout.lost)
	}
}
