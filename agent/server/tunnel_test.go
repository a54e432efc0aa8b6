package server_test

import (
	"context"
	"io"
	"net"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/agent/runtime"
	"ecs/agent/server"
	"ecs/agent/use"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

func (p *program) Use(context.Context, task.AttemptID) (*use.Meter, error) {
	return new(use.Meter), nil
}

func (p *program) Tunnel(_ context.Context, got task.AttemptID) (io.ReadWriteCloser, error) {
	if got != tok {
		return nil, server.ErrNoAttempt
	}
	return p.tunnel, p.fails
}

func TestTunnelPassesBytesAndEndsWithItsCaller(t *testing.T) {
	ours, helper := net.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	call, err := attachable(t, &program{tunnel: ours}).Tunnel(ctx)
	if err == nil {
		err = call.Send(&ecsv1.TunnelPiece{Token: wire.FromAttemptID(tok), Data: []byte("ping")})
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(helper, helper, 4); err != nil {
		t.Fatal(err)
	}
	if m, err := call.Recv(); err != nil || string(m.GetData()) != "ping" {
		t.Errorf("got %q, %v; want the helper's echo", m.GetData(), err)
	}
	cancel()
	if _, err := helper.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("after the caller has gone, the helper reads %v; want the end of its stream", err)
	}
}

func TestTunnelSaysWhyItFails(t *testing.T) {
	for cause, want := range map[error]codes.Code{server.ErrNoAttempt: codes.NotFound, runtime.ErrEnded: codes.NotFound, runtime.ErrPaused: codes.Aborted,
		runtime.ErrNoHelper: codes.FailedPrecondition, runtime.ErrTooManyCalls: codes.ResourceExhausted, io.ErrClosedPipe: codes.Unavailable} {
		call, err := attachable(t, &program{fails: cause}).Tunnel(t.Context())
		if err == nil {
			err = call.Send(&ecsv1.TunnelPiece{Token: wire.FromAttemptID(tok)})
		}
		if err == nil {
			_, err = call.Recv()
		}
		if status.Code(err) != want {
			t.Errorf("%v: got %v, want %v", cause, err, want)
		}
	}
}
