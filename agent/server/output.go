// Package server serves an agent's spool to the control nodes. It uses a separate port,
// so that large transfers never delay a heartbeat.
//
// A Guard checks permissions: control nodes, which have checked the owner of the output,
// may read everything, and agents what the leader has assigned to them.
package server

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/agent/spool"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Server implements rpc.OutputServer. Its status codes are
//
//	NotFound         the output is not here: it never was, or was released or evicted
//	DataLoss         its file is damaged
//	PermissionDenied the caller may not read it
//	InvalidArgument  an unknown stream, or a negative offset or limit
//	Canceled, DeadlineExceeded  the caller's context has ended
type Server struct {
	rpc.UnimplementedOutputServer
	spool *spool.Spool
	guard *Guard
}

// New serves s to callers that guard permits; nil: to everyone.
func New(s *spool.Spool, guard *Guard) *Server { return &Server{spool: s, guard: guard} }

// Read streams one stream of one attempt, finished or live, in chunks of at most 32 KiB.
// With follow it continues until the stream ends, and an attached caller also gets what is not
// kept. It ends at once when the caller disconnects.
func (s *Server) Read(q *ecsv1.OutputRequest, to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
	tok := task.AttemptID{
		Task:    task.ID(q.GetToken().GetTask()),
		Attempt: int(q.GetToken().GetAttempt()),
		Epoch:   q.GetToken().GetEpoch(),
	}
	if s.guard != nil {
		if err := s.guard.read(to.Context(), tok); err != nil {
			return err
		}
	}
	// Send copies the data before it returns, so the spool may reuse its buffer.
	send := func(c spool.Chunk) error {
		return to.Send(&ecsv1.OutputChunk{
			Offset: c.Offset, Data: c.Data, End: c.End, Truncated: c.Truncated, Bytes: c.Bytes,
		})
	}
	var err error
	if q.GetAttached() {
		err = s.spool.Attach(to.Context(), tok, q.GetStream(), q.GetOffset(), send)
	} else {
		err = s.spool.Read(to.Context(), tok, q.GetStream(), q.GetOffset(), q.GetLimit(), q.GetFollow(), send)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, spool.ErrLost):
		return status.Errorf(codes.NotFound, "%s of attempt %d of task %s: %v", q.GetStream(), tok.Attempt, tok.Task, err)
	case errors.Is(err, spool.ErrDamaged):
		return status.Errorf(codes.DataLoss, "%s of attempt %d of task %s: %v", q.GetStream(), tok.Attempt, tok.Task, err)
	case errors.Is(err, spool.ErrRequest):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	}
	return err // from Send, which returns a gRPC status, or a file that can't be opened at the moment
}
