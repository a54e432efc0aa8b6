// Package server is the agent's gRPC server. Control nodes use it to read an attempt's output, attach to a program,
// send input files and open tunnels into a container. They also use it to list containers and image downloads, and to
// wait until a change to a task's allowlist of hosts has taken effect. The server has its own port, so that large
// transfers never delay a heartbeat.
//
// A Guard checks permissions. Control nodes may make every request, because they have already checked the task's owner.
// When this agent leaves the cluster, the leader tells other agents to take over the task output that is stored here.
// Each of them may read the output that was assigned to it, and do nothing else.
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

// Server serves the task output that is stored on this node. It implements rpc.OutputServer, and returns these status
// codes:
//
//	NotFound         the output was never on this node, or was deleted because it was no longer needed or to make room
//	DataLoss         the output's file is damaged
//	PermissionDenied the client may not read the output
//	InvalidArgument  the stream is unknown, or the offset or limit is negative
//	Canceled, DeadlineExceeded  the request's context has ended
type Server struct {
	rpc.UnimplementedOutputServer
	spool *spool.Spool
	guard *Guard
}

// New returns a server for the task output in the spool s. The guard decides which clients may read. If guard is nil,
// every client may read.
func New(s *spool.Spool, guard *Guard) *Server { return &Server{spool: s, guard: guard} }

// Read sends the stdout or stderr of a finished or running attempt, in chunks of at most 32 KiB. It returns at once
// when the client disconnects. The request has two options for a running attempt:
//   - With Follow, Read waits for more output until the stream ends.
//   - With Attached, Read also passes on live output that the node does not keep, because the attempt has
//     exceeded its output limit.
func (s *Server) Read(q *ecsv1.OutputRequest, to grpc.ServerStreamingServer[ecsv1.OutputChunk]) error {
	tok := task.AttemptID{
		Task:    task.ID(q.GetToken().GetTask()),
		Attempt: int(q.GetToken().GetAttempt()),
		Epoch:   q.GetToken().GetEpoch(),
	}
	if s.guard != nil {
		if err := s.guard.checkRead(to.Context(), tok); err != nil {
			return err
		}
	}
	// to.Send copies the data before it returns, so s.spool may reuse the chunk's buffer afterwards.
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
		return status.Errorf(codes.NotFound,
			"%s of attempt %d of task %s: %v", q.GetStream(), tok.Attempt, tok.Task, err)
	case errors.Is(err, spool.ErrDamaged):
		return status.Errorf(codes.DataLoss,
			"%s of attempt %d of task %s: %v", q.GetStream(), tok.Attempt, tok.Task, err)
	case errors.Is(err, spool.ErrRequest):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	}
	// Any other error is a gRPC status from Send, or means that a file can't be opened at the moment.
	return err
}
