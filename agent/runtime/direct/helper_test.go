//go:build engine || full

package direct_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/test/images"
)

// box is a running container that accepts commands.
type box struct {
	sandbox.Client
	t         *testing.T
	container runtime.Container
}

func openBox(t *testing.T, r *direct.Runtime, in runtime.Image, s task.Spec) box {
	t.Helper()
	s.Exec = true
	o := requestOf(in, s)
	o.SecretEnv, o.Output = []string{"SECRET=kept"}, runtime.Sink{Stdout: t.Output(), Stderr: t.Output()}
	c, err := r.Create(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Remove(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return box{sandbox.Client{Open: c.(runtime.Tunneler).Tunnel}, t, c}
}

func shell(script string) sandbox.Command {
	return sandbox.Command{Name: rand.Text(), Argv: []string{"sh", "-c", script}}
}

// rest reads to the end of a call, and returns both streams together.
func (b box) rest(out *sandbox.Output, err error) (string, sandbox.Status) {
	b.t.Helper()
	var text strings.Builder
	if err == nil {
		defer out.Close()
	}
	for err == nil {
		var p sandbox.Piece
		p, err = out.Next()
		text.Write(p.Data)
	}
	if err != io.EOF {
		b.t.Errorf("after %q: %v", text.String(), err)
		return "", sandbox.Status{Exit: &sandbox.Exit{Code: -1}}
	}
	return text.String(), out.Status
}

func (b box) run(c sandbox.Command) (string, sandbox.Status) {
	b.t.Helper()
	return b.rest(b.Run(b.t.Context(), c, time.Minute))
}

func (b box) expect(c sandbox.Command, want string) {
	b.t.Helper()
	if got, _ := b.run(c); got != want {
		b.t.Errorf("%q: got %q, want %q", c.Argv, got, want)
	}
}

func (b box) refused(err error, want sandbox.Kind) {
	b.t.Helper()
	if e, ok := errors.AsType[*sandbox.Error](err); !ok || e.Kind != want {
		b.t.Errorf("got %v, want the refusal %s", err, want)
	}
}

func TestCommandsThroughTheEngine(t *testing.T) {
	t.Parallel()
	c := engine(t)
	checkHelper(t, newRuntime(t, c, newCluster(t, c), "n1", false), imageOf(t, c, images.Busybox), "")
}

// checkHelper tests all calls, in a task with a program and in an idle one.
func checkHelper(t *testing.T, r *direct.Runtime, busybox runtime.Image, isolation task.Isolation) {
	b := openBox(t, r, busybox, task.Spec{Isolation: isolation, Command: []string{"sleep", "600"}, Env: []string{"A=task", "B=task"}, Workdir: "/tmp",
		Resources: task.Resources{Pids: 1024, Memory: 512 << 20}})
	for _, check := range []func(box){checkCommands, checkRights, checkControl, checkOutput, checkFiles, checkPorts} {
		check(b)
	}
	idle := openBox(t, r, busybox, task.Spec{Isolation: isolation, Idle: true, User: "1000", Files: []task.File{{Path: "/sent", Content: []byte("file")}}})
	idle.expect(shell("id -u; cat /sent"), "1000\nfile")
	checkRights(idle)
	checkSignals(openBox(t, r, busybox, task.Spec{Isolation: isolation, Idle: true, DefaultCaps: true}))
	if isolation == "" { // gVisor does not let programs change /dev
		b.expect(shell("rm /dev/null; ln -s /tmp/new/dir/file /dev/null"), "")
		b.expect(shell("wc -c"), "0\n") // and not the file of another user
	}
	b.expect(shell("echo $PPID"), "1\n") // a command is no child of the program
	if err := idle.container.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	if exit, err := idle.container.Wait(t.Context()); err != nil || exit.Code != 128+int(syscall.SIGTERM) {
		t.Errorf("an idle task after its stop signal: got %+v, %v; want it ended by SIGTERM", exit, err)
	}
	if _, err := idle.List(t.Context()); err == nil {
		t.Error("a call into a container that has ended has succeeded")
	}
}

func checkCommands(b box) {
	ctx := b.t.Context()
	c := shell("echo $A $B $SECRET $PWD $(id -u); cat; echo again >/dev/stdout; exit 3")
	c.Env, c.User, c.Stdin, c.Workdir = []string{"B=own"}, "1000", []byte("input\n"), "../bin"
	if got, s := b.run(c); got != "task own kept /bin 1000\ninput\nagain\n" || s.Exit.Code != 3 {
		b.t.Errorf("got %q and %+v", got, s.Exit)
	}
	once := shell("echo ran >>once; cat once")
	b.expect(once, "ran\n")
	b.expect(once, "ran\n")
	for want, c := range map[sandbox.Kind]sandbox.Command{
		sandbox.Conflict:      {Name: once.Name, Argv: []string{"true"}},
		sandbox.NoProgram:     {Name: "n", Argv: []string{"nonesuch"}},
		sandbox.NotExecutable: {Name: "n", Argv: []string{"/tmp/once"}},
		sandbox.BadUser:       {Name: "n", Argv: []string{"true"}, User: "2147483000"},
		sandbox.BadWorkdir:    {Name: "n", Argv: []string{"true"}, Workdir: "/nowhere"},
	} {
		_, err := b.Run(ctx, c, 0)
		b.refused(err, want)
	}
	slow := shell("sleep 600 & wait")
	slow.Timeout = 50 * time.Millisecond
	if _, s := b.run(slow); !s.Exit.TimedOut || s.Exit.Code != 137 {
		b.t.Errorf("at its time limit: got %+v", s.Exit)
	}
	// The child outlives its command, and can still write.
	b.expect(shell("mkfifo go done; (read x <go; echo late; echo alive >done) & echo started"), "started\n")
	b.expect(shell("echo >go; cat done"), "alive\n")
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() { b.expect(shell(fmt.Sprint("echo ", i)), fmt.Sprintln(i)) })
	}
	all.Wait()
	if running, err := b.List(ctx); err != nil || len(running) != 0 {
		b.t.Errorf("still running: %+v, %v", running, err)
	}
}

// checkRights shows that root has no capabilities in a command, and no access to the helper.
func checkRights(b box) {
	c := shell(`grep -E 'Cap(Eff|Prm)' /proc/self/status | cut -f 2; h=$PPID
		{ kill -STOP $h || kill -KILL 1 || (exec 3</proc/$h/mem) || touch /.ecs/x || echo refused; } 2>/dev/null`)
	c.User = "0"
	b.expect(c, "0000000000000000\n0000000000000000\nrefused\n")
}

// checkSignals shows that root with CAP_KILL can end every process except the one that an idle task needs.
func checkSignals(b box) {
	other := shell("exec sleep 600")
	other.User = "1000"
	_, started := b.rest(b.Run(b.t.Context(), other, 0))
	if all, err := b.Processes(b.t.Context(), func(int) error { return nil }); err != nil || len(all) != 1 || all[0].PID != started.PID || all[0].UID != 1000 {
		b.t.Errorf("got the processes %+v, %v, want only %d", all, err, started.PID)
	}
	b.expect(shell(`for s in $(seq 64); do kill -$s $(ls /proc/1/task) -1; done 2>/dev/null; echo alive`), "alive\n")
	if _, s := b.run(other); s.Exit == nil || s.Exit.Signal == 0 {
		b.t.Errorf("the process of another user: got %+v, want it ended by a signal", s.Exit)
	}
	b.refused(b.SignalProcess(b.t.Context(), 1, syscall.SIGKILL), sandbox.Invalid)
	b.refused(b.SignalProcess(b.t.Context(), started.PID, syscall.SIGKILL), sandbox.NoProcess)
}

func checkControl(b box) {
	ctx := b.t.Context()
	c := shell("cat")
	c.OpenStdin = true
	b.rest(b.Run(ctx, c, 0))
	for _, piece := range []struct {
		offset int64
		text   string
	}{{0, "one "}, {0, "one two "}, {sandbox.FromNow, "three"}} {
		if _, err := b.Input(ctx, c.Name, piece.offset, strings.NewReader(piece.text), piece.offset < 0); err != nil {
			b.t.Error(err)
		}
	}
	b.expect(c, "one two three")
	_, err := b.Input(ctx, c.Name, sandbox.FromNow, strings.NewReader("late"), false)
	b.refused(err, sandbox.InputClosed)

	c = shell("read line; stty size")
	c.OpenStdin, c.TTY = true, &sandbox.Size{Rows: 10, Cols: 20}
	out, err := b.RunAndFollow(ctx, c)
	resized := b.Resize(ctx, c.Name, sandbox.Size{Rows: 30, Cols: 100})
	_, typed := b.Input(ctx, c.Name, 0, strings.NewReader("\n"), false)
	if got, _ := b.rest(out, errors.Join(err, resized, typed)); !strings.HasSuffix(got, "30 100\r\n") {
		b.t.Errorf("the size of the terminal: got %q", got)
	}

	c = shell("sleep 600")
	out, err = b.Run(ctx, c, time.Hour) // returns before the command has ended
	if _, s := b.rest(out, errors.Join(err, b.Signal(ctx, c.Name, syscall.SIGTERM))); s.Exit.Signal != int(syscall.SIGTERM) {
		b.t.Errorf("after SIGTERM: got %+v", s.Exit)
	}
}

func checkOutput(b box) {
	const size = 5_000_000
	script := fmt.Sprint("yes | head -c ", size)
	if got, s := b.run(shell(script)); len(got) != sandbox.MaxKept || s.Written[0] != size {
		b.t.Errorf("without a reader: got %d of %d bytes, want the last %d", len(got), s.Written[0], sandbox.MaxKept)
	}
	c := shell(script)
	c.AwaitReader = true
	b.rest(b.Run(b.t.Context(), c, 100*time.Millisecond))
	if got, _ := b.rest(b.Follow(b.t.Context(), c.Name, "", sandbox.Offsets{})); got != strings.Repeat("y\n", size/2) {
		b.t.Errorf("with a reader that comes late: got %d bytes, want all %d", len(got), size)
	}
	// A reader that leaves no longer holds the command up.
	c = shell(script)
	out, err := b.RunAndFollow(b.t.Context(), c)
	if err != nil {
		b.t.Fatal(err)
	}
	out.Close()
	if _, s := b.run(c); s.Exit == nil {
		b.t.Error("the command still waits for a reader that has gone")
	}
}

func checkFiles(b box) {
	ctx, content := b.t.Context(), make([]byte, 3<<20)
	rand.Read(content)
	at := sandbox.Place{Path: "new/dir/file", User: "1000"}
	if e, err := b.WriteFile(ctx, at, 0o600, bytes.NewReader(content)); err != nil || e.Path != "/tmp/new/dir/file" || e.Size != 3<<20 || e.Mode != 0o600 {
		b.t.Errorf("write: got %+v, %v", e, err)
	}
	file, _, err := b.ReadFile(ctx, at)
	if err != nil {
		b.t.Fatal(err)
	}
	defer file.Close()
	if got, err := io.ReadAll(file); err != nil || !bytes.Equal(got, content) {
		b.t.Errorf("read: got %d bytes, %v", len(got), err)
	}
	_, _, err = b.ReadFile(ctx, sandbox.Place{Path: at.Path}) // root has no capabilities
	b.refused(err, sandbox.Denied)
	b.expect(shell("printf kept >shared; chmod 666 shared"), "")
	_, err = b.WriteFile(ctx, sandbox.Place{Path: "shared", User: "1000"}, 0o600, strings.NewReader("new"))
	b.refused(err, sandbox.Denied)
	b.expect(shell("cat shared"), "kept")
	_, err = b.WriteFile(ctx, sandbox.Place{Path: "/.ecs/x"}, 0, bytes.NewReader(content))
	b.refused(err, sandbox.Denied)
	_, _, err = b.ReadFile(ctx, sandbox.Place{Path: "go"}) // a pipe
	b.refused(err, sandbox.Invalid)
	b.expect(shell("ln -s /../../../var/lib/docker out"), "")
	_, err = b.Stat(ctx, sandbox.Place{Path: "out/containers"})
	b.refused(err, sandbox.NoPath)

	packed, _, err := b.Pack(ctx, sandbox.Place{Path: "new", User: "1000"}, false)
	if err != nil {
		b.t.Fatal(err)
	}
	defer packed.Close()
	if err := b.Unpack(ctx, sandbox.Place{Path: "/tmp/copy"}, packed); err != nil {
		b.t.Error(err)
	}
	b.expect(shell("stat -c '%u %a %s' copy/new/dir/file"), "0 600 3145728\n")
	var short bytes.Buffer
	_ = tar.NewWriter(&short).WriteHeader(&tar.Header{Name: "cut", Size: 100})
	b.refused(b.Unpack(ctx, sandbox.Place{Path: "/tmp/copy"}, &short), sandbox.Invalid)
}

func checkPorts(b box) {
	ctx := b.t.Context()
	_, err := b.Dial(ctx, 8000)
	b.refused(err, sandbox.PortClosed)
	b.expect(shell("nc -ll -p 8000 -e wc -c >/dev/null 2>&1 & until nc 127.0.0.1 8000 </dev/null >/dev/null 2>&1; do sleep 0.01; done"), "")
	conn, err := b.Dial(ctx, 8000)
	if err != nil {
		b.t.Fatal(err)
	}
	defer conn.Close()
	_, err = conn.Write(make([]byte, 1<<20))
	if err := errors.Join(err, conn.CloseWrite()); err != nil {
		b.t.Error(err)
	}
	if got, err := io.ReadAll(conn); err != nil || string(got) != "1048576\n" {
		b.t.Errorf("the server has counted %q, %v", got, err)
	}
}
