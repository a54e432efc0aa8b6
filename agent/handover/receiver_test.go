package handover

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"ecs/agent/server"
	"ecs/agent/spool"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

func bytesOf(n int, seed byte) []byte {
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(i*7%251) + seed
	}
	return p
}

func spoolIn(t *testing.T, dir string) *spool.Spool {
	t.Helper()
	s, err := spool.Open(dir, 64<<20, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// leavingAgents simulates the output servers of agents that are leaving the cluster. Both maps are keyed by the agent's
// address.
type leavingAgents struct {
	t         *testing.T
	listeners map[string]*bufconn.Listener
	servers   map[string]*grpc.Server
}

func newLeavingAgents(t *testing.T) *leavingAgents {
	return &leavingAgents{t: t, listeners: map[string]*bufconn.Listener{}, servers: map[string]*grpc.Server{}}
}

func (l *leavingAgents) serve(name string, srv rpc.OutputServer) {
	listener, server := bufconn.Listen(1<<20), grpc.NewServer()
	rpc.RegisterOutputServer(server, srv)
	ended := make(chan struct{})
	go func() { defer close(ended); _ = server.Serve(listener) }()
	l.t.Cleanup(func() { server.Stop(); <-ended })
	l.listeners[name], l.servers[name] = listener, server
}

func (l *leavingAgents) dial(addr string) (*grpc.ClientConn, error) {
	listener := l.listeners[addr]
	if listener == nil {
		return nil, fmt.Errorf("there is no agent at %s", addr)
	}
	return grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
}

// scripted is a fake output server. It handles every Read call with the function read, which the test supplies.
type scripted struct {
	rpc.UnimplementedOutputServer
	read func(*ecsv1.OutputRequest, grpc.ServerStreamingServer[ecsv1.OutputChunk]) error
}

func (s *scripted) Read(q *ecsv1.OutputRequest, to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
	return s.read(q, to)
}

// runningReceiver is a Receiver that runs in the background of a test.
type runningReceiver struct {
	*Receiver
	t     *testing.T
	crash func() // crash simulates the death of the receiver's process.
}

func startReceiver(t *testing.T, s *spool.Spool, from *leavingAgents) *runningReceiver {
	ctx, cancel := context.WithCancel(t.Context())
	r := &runningReceiver{t: t, Receiver: NewReceiver(s, from.dial, slog.New(slog.DiscardHandler))}
	ended := make(chan struct{})
	go func() { defer close(ended); r.Run(ctx) }()
	r.crash = func() { s.Abandon(); cancel(); <-ended }
	t.Cleanup(func() { cancel(); <-ended })
	return r
}

// await waits until the receiver reports the result of a transfer, and returns that result.
func (r *runningReceiver) await() *ecsv1.Taken {
	r.t.Helper()
	limit := time.NewTimer(20 * time.Second)
	defer limit.Stop()
	for {
		var got *ecsv1.Taken
		if err := r.SendResults(func(a *ecsv1.Taken) error {
			if got != nil {
				return errors.New("only one result is needed")
			}
			got = a
			return nil
		}); got != nil {
			_ = err // Ignore the error. The callback above returns it only to stop SendResults after one result.
			return got
		}
		select {
		case <-r.ready:
		case <-limit.C:
			r.t.Fatal("got no result")
		}
	}
}

func heldBy(p []byte) *ecsv1.Held {
	sum := sha256.Sum256(p)
	return &ecsv1.Held{Bytes: int64(len(p)), Kept: int64(len(p)), Sha256: sum[:]}
}

func takeOf(id, from string, out []byte) *ecsv1.Take {
	tok := task.AttemptID{Task: task.ID(id), Attempt: 1, Epoch: 3}
	return &ecsv1.Take{Token: wire.FromAttemptID(tok), Addr: from, FinishedAt: wire.FromTime(time.Now().Add(-time.Minute)), Stdout: heldBy(out)}
}

func wantWhole(t *testing.T, s *spool.Spool, m *ecsv1.Take, stream string, want []byte) {
	t.Helper()
	var got bytes.Buffer
	err := s.Read(t.Context(), wire.ToAttemptID(m.GetToken()), stream, 0, 0, false, func(c spool.Chunk) error { got.Write(c.Data); return nil })
	if err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("%s of %s: got %d bytes, %v, want %d", stream, m.GetToken().GetTask(), got.Len(), err, len(want))
	}
}

func wantNothing(t *testing.T, s *spool.Spool, dir string) {
	t.Helper()
	files, err := os.ReadDir(dir)
	if n, disk := s.Usage(); err != nil || n != 0 || disk != 0 || len(files) != 0 {
		t.Errorf("got %d entries, %d bytes, the files %v, %v; want nothing", n, disk, files, err)
	}
}

// storeStdout stores out as the stdout of a finished attempt in s, the spool of the leaving agent.
func storeStdout(t *testing.T, s *spool.Spool, m *ecsv1.Take, out []byte) {
	t.Helper()
	e := s.Create(wire.ToAttemptID(m.GetToken()), 16<<20)
	if _, err := e.Stdout().Write(out); err != nil {
		t.Fatal(err)
	}
	e.Finish()
}

// Once a Receiver has reported that it has a leaving agent's output, the output can be read from the receiver's spool.
// The output stays readable after the leaving agent is gone, and after the receiver has restarted.
func TestWhatWasTakenOutlivesBoth(t *testing.T) {
	from, dir := newLeavingAgents(t), t.TempDir()
	source := spoolIn(t, t.TempDir())
	leaver := NewSender(nil, nil)
	close(leaver.started)
	caller := pki.Identity{Role: pki.RoleAgent, ID: "taker"}
	from.serve("leaver", server.New(source, &server.Guard{Grants: leaver,
		Peer: func(context.Context) (pki.Identity, error) { return caller, nil }}))
	out := bytesOf(3<<20, 1)
	m := takeOf("t1", "leaver", out)
	storeStdout(t, source, m, out)
	s := spoolIn(t, dir)
	r := startReceiver(t, s, from)
	leaver.Grant(&ecsv1.Grant{Token: m.GetToken(), Node: "taker"})
	r.Start(m)
	r.Start(m) // Repeating a request that is still running must not produce a second result.
	if a := r.await(); a.GetProblem() != "" || a.GetToken().GetTask() != "t1" {
		t.Fatalf("got %v, want it received", a)
	}
	r.Start(m)
	if a := r.await(); a.GetProblem() != "" {
		t.Errorf("requested again: got %v, want it to be present", a)
	}
	from.servers["leaver"].Stop()
	wantWhole(t, s, m, spool.Stdout, out)
	r.crash()
	s = spoolIn(t, dir)
	if err := s.Sweep(); err != nil {
		t.Fatal(err)
	}
	wantWhole(t, s, m, spool.Stdout, out)
}

// If the transfer of a task's output from another agent fails, the Receiver reports the reason and keeps no part of
// that output.
func TestWhatDoesNotComeWholeIsNotTaken(t *testing.T) {
	out := bytesOf(100_000, 2)
	send := func(to grpc.ServerStreamingServer[ecsv1.OutputChunk], at int64, p []byte) error {
		return to.Send(&ecsv1.OutputChunk{Offset: at, Data: p})
	}
	killed := make(chan struct{}, 1)
	for name, tc := range map[string]struct {
		read func(to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error
		says string
		gone bool
	}{
		"corrupt": {func(to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
			bad := bytes.Clone(out)
			bad[len(bad)/2]++
			return send(to, 0, bad)
		}, "another hash", false},
		"short": {func(to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error { return send(to, 0, out[:99_999]) }, "received 99999 of 100000 bytes", false},
		"long": {func(to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
			return send(to, 0, append(bytes.Clone(out), 1))
		}, "more than 100000", false},
		"a hole": {func(to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
			if err := send(to, 0, out[:1000]); err != nil {
				return err
			}
			return send(to, 2000, out[2000:])
		}, "instead of", false},
		"not there": {func(grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
			return grpcstatus.Error(codes.NotFound, "lost")
		}, "lost", true},
		"not allowed": {func(grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
			return grpcstatus.Error(codes.PermissionDenied, "no")
		}, "PermissionDenied", false},
		"killed in the middle": {func(to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
			err := send(to, 0, out[:50_000])
			killed <- struct{}{}
			<-to.Context().Done()
			return err
		}, "Unavailable", false},
	} {
		t.Run(name, func(t *testing.T) {
			from, dir := newLeavingAgents(t), t.TempDir()
			from.serve("leaver", &scripted{read: func(_ *ecsv1.OutputRequest, to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
				return tc.read(to)
			}})
			s := spoolIn(t, dir)
			r := startReceiver(t, s, from)
			r.Start(takeOf("t1", "leaver", out))
			if name == "killed in the middle" {
				<-killed
				from.servers["leaver"].Stop()
			}
			a := r.await()
			if !strings.Contains(a.GetProblem(), tc.says) || a.GetGone() != tc.gone || a.GetFull() || a.GetBusy() {
				t.Errorf("got %v, want %q, gone %t", a, tc.says, tc.gone)
			}
			wantNothing(t, s, dir)
			r.Start(takeOf("t2", "nowhere", out))
			if a := r.await(); a.GetProblem() == "" || a.GetGone() {
				t.Errorf("from an unknown agent: got %v", a)
			}
			wantNothing(t, s, dir)
		})
	}
}

// pausingServer returns a server that sends the first half of out, and then signals on began. The server sends the
// second half once resume is closed.
func pausingServer(out []byte, began chan<- struct{}, resume <-chan struct{}) *scripted {
	return &scripted{read: func(_ *ecsv1.OutputRequest, to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
		if err := to.Send(&ecsv1.OutputChunk{Data: out[:len(out)/2]}); err != nil {
			return err
		}
		select {
		case began <- struct{}{}:
		case <-to.Context().Done():
			return to.Context().Err()
		}
		select {
		case <-resume:
		case <-to.Context().Done():
			return to.Context().Err()
		}
		return to.Send(&ecsv1.OutputChunk{Offset: int64(len(out) / 2), Data: out[len(out)/2:]})
	}}
}

func TestAReceiverThatRestartsWithHalfOfItTakesItAnew(t *testing.T) {
	out, from, dir := bytesOf(100_000, 3), newLeavingAgents(t), t.TempDir()
	began, resume := make(chan struct{}), make(chan struct{})
	from.serve("leaver", pausingServer(out, began, resume))
	s := spoolIn(t, dir)
	r := startReceiver(t, s, from)
	m := takeOf("t1", "leaver", out)
	r.Start(m)
	<-began
	for limit := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		if files, err := filepath.Glob(filepath.Join(dir, "*.stdout")); err != nil || len(files) > 0 || time.Now().After(limit) {
			break
		}
	}
	r.crash()
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Fatalf("got the files %v, %v, want half of one", files, err)
	}
	s = spoolIn(t, dir)
	if n, _ := s.Usage(); n != 0 {
		t.Errorf("got %d entries of half an output, want none", n)
	}
	if err := s.Sweep(); err != nil {
		t.Fatal(err)
	}
	wantNothing(t, s, dir)
	r = startReceiver(t, s, from)
	r.Start(m)
	<-began
	close(resume)
	if a := r.await(); a.GetProblem() != "" {
		t.Fatalf("got %v, want it received", a)
	}
	wantWhole(t, s, m, spool.Stdout, out)
}

func TestAReceiverWithEnoughToDoSaysSo(t *testing.T) {
	out, from, dir := bytesOf(10_000, 4), newLeavingAgents(t), t.TempDir()
	began, resume := make(chan struct{}), make(chan struct{})
	from.serve("leaver", pausingServer(out, began, resume))
	s := spoolIn(t, dir)
	r := startReceiver(t, s, from)
	request := func(i int) { r.Start(takeOf(fmt.Sprintf("t%d", i), "leaver", out)) }
	for i := range maxTransfers {
		request(i)
		<-began
	}
	for i := range maxWaitingTransfers {
		request(maxTransfers + i)
	}
	request(99)
	if a := r.await(); !a.GetBusy() || a.GetToken().GetTask() != "t99" {
		t.Errorf("got %v, want the last one refused as busy", a)
	}
	// The fake server sends on the unbuffered channel "began" during each transfer. Receive once for each transfer that
	// is still queued, or these transfers would block after they start.
	go func() {
		for range maxWaitingTransfers {
			<-began
		}
	}()
	close(resume)
	for range maxTransfers + maxWaitingTransfers {
		if a := r.await(); a.GetProblem() != "" {
			t.Errorf("got %v, want the waiting ones received", a)
		}
	}
	r.Leave()
	request(100)
	if a := r.await(); !a.GetBusy() {
		t.Errorf("got %v from one that leaves, want it refused", a)
	}
}

func TestTwoThatLeaveHandLargeOutputToOne(t *testing.T) {
	const size, each = 4 << 20, 4
	from, dir := newLeavingAgents(t), t.TempDir()
	s := spoolIn(t, dir)
	r := startReceiver(t, s, from)
	requests, outs := map[string]*ecsv1.Take{}, map[string][]byte{}
	for i, name := range []string{"first", "second"} {
		source := spoolIn(t, t.TempDir())
		from.serve(name, server.New(source, nil))
		for k := range each {
			id := fmt.Sprintf("%s%d", name, k)
			outs[id] = bytesOf(size, byte(i*each+k))
			requests[id] = takeOf(id, name, outs[id])
			storeStdout(t, source, requests[id], outs[id])
		}
	}
	for _, m := range requests {
		r.Start(m)
	}
	for range requests {
		if a := r.await(); a.GetProblem() != "" {
			t.Errorf("got %v, want it received", a)
		}
	}
	for id, m := range requests {
		wantWhole(t, s, m, spool.Stdout, outs[id])
	}
	if n, disk := s.Usage(); n != len(requests) || disk != int64(len(requests)*size) {
		t.Errorf("got %d entries of %d bytes", n, disk)
	}
}

func TestCancelledRequestsLeaveNothing(t *testing.T) {
	out, from, dir := bytesOf(10_000, 5), newLeavingAgents(t), t.TempDir()
	began, resume := make(chan struct{}), make(chan struct{})
	from.serve("leaver", pausingServer(out, began, resume))
	s := spoolIn(t, dir)
	r := startReceiver(t, s, from)
	var requests []*ecsv1.Take
	for i := range maxTransfers + 1 {
		requests = append(requests, takeOf(fmt.Sprintf("t%d", i), "leaver", out))
		r.Start(requests[i])
		if i < maxTransfers {
			<-began
		}
	}
	// Cancel the waiting transfer first. In the opposite order, the waiting transfer could start as soon as the running
	// transfer is cancelled.
	waits, works := requests[maxTransfers], requests[0]
	r.Cancel(wire.ToAttemptID(waits.GetToken()))
	r.Cancel(wire.ToAttemptID(works.GetToken()))
	for range 2 {
		if a := r.await(); !a.GetBusy() || a.GetToken().GetTask() == requests[1].GetToken().GetTask() {
			t.Errorf("got %v, want it cancelled", a)
		}
	}
	close(resume)
	if a := r.await(); a.GetProblem() != "" {
		t.Errorf("got %v, want the other one received", a)
	}
	wantWhole(t, s, requests[1], spool.Stdout, out)
	r.Cancel(wire.ToAttemptID(requests[1].GetToken()))
	wantNothing(t, s, dir)
}

// A Receiver tells the leader the result of each transfer of task output from another agent. If a result can't be sent,
// it is sent again over the next connection to the leader.
func TestAnswersOutliveTheirSession(t *testing.T) {
	// This Receiver has no dial function, so it immediately refuses every request to fetch task output.
	r := NewReceiver(nil, nil, slog.New(slog.DiscardHandler))
	for _, id := range []string{"t1", "t2"} {
		r.Start(&ecsv1.Take{Token: &ecsv1.Token{Task: id, Attempt: 1, Epoch: 1}})
	}
	<-r.ready
	broken := errors.New("broken")
	if err := r.SendResults(func(*ecsv1.Taken) error { return broken }); !errors.Is(err, broken) {
		t.Fatal(err)
	}
	select {
	case <-r.ready:
	default:
		t.Fatal("the next session does not learn that there are results")
	}
	var told []string
	if err := r.SendResults(func(a *ecsv1.Taken) error { told = append(told, a.GetToken().GetTask()); return nil }); err != nil || len(told) != 2 {
		t.Errorf("got %v, %v; want both", told, err)
	}
}
