package pause

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

var (
	errForeign = status.Error(codes.PermissionDenied, "only the agent of a sandbox may ask for its move")
	errOver    = status.Error(codes.NotFound, "the sandbox has ended, or is being stopped")
)

// Server implements rpc.MovesServer, which describes its method and errors.
type Server struct {
	rpc.UnimplementedMovesServer
	Service *Service
	// Sync returns when this node knows all that the leader has committed.
	Sync func(context.Context) error
	// Peer returns the identity in the certificate of a call's client.
	Peer func(context.Context) (pki.Identity, error)
}

// Move implements rpc.MovesServer.
func (s *Server) Move(ctx context.Context, q *ecsv1.MoveRequest) (*ecsv1.MoveAnswer, error) {
	caller, err := s.Peer(ctx)
	if err != nil || caller.Role != pki.RoleAgent {
		return nil, errForeign
	}
	if err := s.Sync(ctx); err != nil {
		return nil, status.Error(codes.Unavailable, "the cluster has no leader")
	}
	return new(ecsv1.MoveAnswer), s.move(ctx, task.NodeID(caller.ID), wire.ToAttemptID(q.GetToken()), q.GetGivenUp())
}

func (s *Server) move(ctx context.Context, caller task.NodeID, id task.AttemptID, givenUp string) error {
	sn := s.Service.State.Snapshot()
	t := sn.Task(id.Task)
	if t == nil || t.Attempt(id.Attempt) == nil {
		return errOver
	}
	switch a := t.Attempt(id.Attempt); {
	case a.Node != caller || a.AttemptID(t.ID) != id || !t.Spec.Idle:
		return errForeign
	case t.EndedSaved(id.Attempt):
		return nil
	case a.Outcome == task.NodeLost:
		return status.Error(codes.FailedPrecondition, a.Reason)
	case !t.IsLive(id.Attempt) || t.Ending():
		return errOver
	case givenUp != "" && t.State == task.Assigned && t.Spec.Stored.Saved:
		return nil // it has not run since its last save, so it returns to the queue when its agent has left
	case givenUp != "":
		reason := Reason(&task.Error{Message: givenUp})
		s.Service.noteError(ctx, t, reason)
		return status.Error(codes.FailedPrecondition, reason)
	case sn.Node(caller).AcceptsTasks(): // the sandbox could be placed there again
		return status.Error(codes.Unavailable, "the leader has not heard that its agent leaves")
	}
	if _, err := s.Service.Pause(ctx, t, task.PauseMove); err != nil {
		return status.Error(codeOf(err), Reason(err))
	}
	return nil
}

// codeOf returns the gRPC code for a failed move, which tells the agent whether to retry.
func codeOf(err error) codes.Code {
	if refused, ok := errors.AsType[*task.Error](err); ok {
		switch refused.Code {
		case task.CodeBusy:
			return codes.ResourceExhausted
		case task.CodeNoStore, task.CodeUpgrade, task.CodeCannotCommit, task.CodeTooLarge, task.CodeForbidden, task.CodeInvalidImage:
			return codes.FailedPrecondition
		}
	}
	return codes.Unavailable
}
