package server

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/agent/runtime"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// maxTunnelPieceBytes is the maximum number of data bytes in one message to a control node.
const maxTunnelPieceBytes = 64 << 10

type tunnelStream = grpc.BidiStreamingServer[ecsv1.TunnelPiece, ecsv1.TunnelPiece]

// Tunnel relays bytes between a control node and ecs-helper, the process that runs commands and copies files inside a
// container. Tunnel does not interpret the bytes. It returns when ecs-helper ends the call or the control node cancels
// the call.
func (s *AttachServer) Tunnel(stream tunnelStream) error {
	first, err := stream.Recv()
	if err != nil {
		return streamStatus(err)
	}
	id := wire.ToAttemptID(first.GetToken())
	if !first.GetPassive() {
		meter, err := s.attempts.Use(stream.Context(), id)
		if err != nil {
			return tunnelStatus(err)
		}
		// Mark the sandbox as in use before opening the tunnel. The agent may be pausing the sandbox for being idle.
		// The sandbox is then frozen while its files are saved, and the tunnel would block. meter.Begin cancels such a
		// pause.
		endUse := meter.Begin()
		defer endUse()
	}
	helper, err := s.attempts.Tunnel(stream.Context(), id)
	if err != nil {
		return tunnelStatus(err)
	}
	ctx, cancel := context.WithCancel(stream.Context())
	var passing sync.WaitGroup
	defer passing.Wait()
	defer cancel()
	passing.Go(func() {
		<-ctx.Done()
		helper.Close()
	})
	passing.Go(func() { passToHelper(ctx, first, stream, helper) })
	buf := make([]byte, maxTunnelPieceBytes)
	for {
		n, err := helper.Read(buf)
		if n > 0 {
			if err := stream.Send(&ecsv1.TunnelPiece{Data: buf[:n]}); err != nil {
				return err
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return tunnelStatus(err)
		}
	}
}

// passToHelper writes the data of m, and of all further messages on the stream, to ecs-helper. It stops silently at an
// error. AttachServer.Tunnel reads from ecs-helper concurrently, and notices by itself if the stream or the connection
// to ecs-helper is broken.
func passToHelper(ctx context.Context, m *ecsv1.TunnelPiece, stream tunnelStream, helper io.Writer) {
	received, over := make(chan *ecsv1.TunnelPiece), make(chan error, 1)
	go wait.Forward(ctx, stream.Recv, received, over)
	for {
		if _, err := helper.Write(m.GetData()); err != nil {
			return
		}
		select {
		case m = <-received:
		case <-over:
			return
		case <-ctx.Done():
			return
		}
	}
}

func tunnelStatus(err error) error {
	code := codes.Unavailable
	switch {
	case errors.Is(err, ErrNoAttempt), errors.Is(err, runtime.ErrEnded):
		code = codes.NotFound
	case errors.Is(err, runtime.ErrNoHelper):
		code = codes.FailedPrecondition
	case errors.Is(err, runtime.ErrTooManyCalls):
		code = codes.ResourceExhausted
	case errors.Is(err, runtime.ErrPaused):
		code = codes.Aborted
	}
	return status.Error(code, err.Error())
}
