package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"ecs/control/peer"
	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// attachAgent is the agent's side of Attach. It records the messages and acknowledges
// data, or returns an error.
type attachAgent struct {
	rpc.UnimplementedAttachServer
	got    chan *ecsv1.AttachInput
	fails  error
	output breakingOutput
	lister rpc.ContainersServer // may be nil
}

func (a *attachAgent) Attach(stream grpc.BidiStreamingServer[ecsv1.AttachInput, ecsv1.AttachAck]) error {
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		a.got <- m
		if d := m.GetData(); d != nil {
			if a.fails != nil {
				return a.fails
			}
			if err := stream.Send(&ecsv1.AttachAck{Taken: d.GetOffset() + int64(len(d.GetData())), Ended: d.GetEnd()}); err != nil {
				return err
			}
		}
	}
}

// current is a state that is never behind the leader's.
type current struct{ *state.Store }

func (current) Sync(context.Context) error { return nil }

// overAgent returns a relay, and a task that runs on agent a.
func overAgent(t *testing.T, a *attachAgent) (*Relay, *task.Task) {
	t.Helper()
	l := bufconn.Listen(1 << 16)
	server := grpc.NewServer()
	rpc.RegisterAttachServer(server, a)
	rpc.RegisterOutputServer(server, &a.output)
	if a.lister != nil {
		rpc.RegisterContainersServer(server, a.lister)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	store := state.NewStore(state.Limits{})
	agents := peer.NewPool(func(addr string) (*grpc.ClientConn, error) {
		if addr != "n:1" {
			t.Errorf("dialed %s, want the node's output port", addr)
		}
		return grpc.NewClient("passthrough:///agent", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	})
	t.Cleanup(func() { agents.Close(); server.Stop(); <-served })
	apply := func(index uint64, c state.Command) {
		t.Helper()
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(c, time.Now())}})
		if err != nil {
			t.Fatal(err)
		}
		if out, err := store.Apply(index, entry); err != nil || out[0].Err != nil {
			t.Fatal(err, out)
		}
	}
	apply(1, state.Register{Node: task.Node{ID: "n", Name: "n", Zone: "z", OutputAddr: "n:1", Capacity: task.Capacity{MilliCPU: 4000, Memory: 4 << 30}}})
	apply(2, state.Submit{Task: &task.Task{ID: "t", Owner: "o", API: task.V2, Spec: task.Spec{Image: "busybox:1", OpenStdin: true}.WithDefaults(task.V2, false)}})
	apply(3, state.Place{Decisions: []state.Decision{{Task: "t", Attempt: 1, Node: "n", Epoch: store.Snapshot().Node("n").Epoch}}})
	return New(current{store}, agents, nil, nil), store.Snapshot().Task("t")
}

func TestInputReachesTheAttemptsAgent(t *testing.T) {
	a := &attachAgent{got: make(chan *ecsv1.AttachInput, 10)}
	s, running := overAgent(t, a)
	in, err := s.Input(t.Context(), running, "me")
	if err != nil {
		t.Fatal(err)
	}
	if first := <-a.got; first.GetWriter() != "me" || first.GetToken().GetTask() != "t" || first.GetToken().GetAttempt() != 1 || first.GetToken().GetEpoch() != running.Live().Epoch {
		t.Errorf("got %v, want the attempt and the writer first", first)
	}
	if err := errors.Join(in.Resize(24, 80), in.Signal(2), in.Give(5, []byte("abc"), true)); err != nil {
		t.Fatal(err)
	}
	if m := <-a.got; m.GetResize().GetRows() != 24 || m.GetResize().GetCols() != 80 {
		t.Errorf("got %v, want the terminal size", m)
	}
	if m := <-a.got; m.GetSignal() != 2 {
		t.Errorf("got %v, want the signal", m)
	}
	if taken, ended, err := in.Taken(); taken != 8 || !ended || err != nil {
		t.Errorf("got %d, %v, %v, want all input acknowledged, up to its end", taken, ended, err)
	}
	in.Close()
	if _, _, err := in.Taken(); err == nil {
		t.Error("Taken still waits after Close")
	}
}

func TestClosedInputIsDistinguishedFromABrokenConnection(t *testing.T) {
	for code, closed := range map[codes.Code]bool{codes.FailedPrecondition: true, codes.NotFound: false, codes.Unavailable: false} {
		a := &attachAgent{got: make(chan *ecsv1.AttachInput, 10), fails: status.Error(code, "no")}
		s, running := overAgent(t, a)
		in, err := s.Input(t.Context(), running, "me")
		if err != nil {
			t.Fatal(err)
		}
		if err := in.Give(0, []byte("x"), false); err != nil {
			t.Fatal(err)
		}
		if _, _, err := in.Taken(); err == nil || errors.Is(err, ErrNoInput) != closed {
			t.Errorf("%v: got %v, want it closed: %v", code, err, closed)
		}
		in.Close()
	}
	s, running := overAgent(t, &attachAgent{})
	pending := *running
	pending.State = task.Pending
	if _, err := s.Input(t.Context(), &pending, "me"); err == nil {
		t.Error("input was opened to a pending task")
	}
}
