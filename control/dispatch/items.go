package dispatch

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/state"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// Batches is the part of batch.Service that the attempts of items need.
type Batches interface {
	AwaitTurn(ctx context.Context, item *task.Task) error
	Variables(sn *state.Snapshot, b *state.Batch, item task.ID) ([]string, error)
}

// AwaitTurn answers an agent when the rate of a batch lets the program of one of its attempts start.
func (s *Server) AwaitTurn(ctx context.Context, m *ecsv1.TurnRequest) (*ecsv1.TurnAnswer, error) {
	peer, err := s.cfg.Peer(ctx)
	sn, attempt := s.cfg.Snapshot(), wire.ToAttemptID(m.GetToken())
	item := sn.Task(attempt.Task)
	if err != nil || peer.Role != pki.RoleAgent || !live(sn, attempt) || string(item.Live().Node) != peer.ID {
		return nil, status.Error(codes.PermissionDenied, "only the agent of a live attempt may ask for its turn")
	}
	t := s.acquire()
	if t == nil {
		return nil, status.Error(codes.Unavailable, "this node does not lead")
	}
	defer t.active.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	return &ecsv1.TurnAnswer{}, s.cfg.Batches.AwaitTurn(ctx, item)
}

// withVariables returns env with those of the variables whose names the task does not use itself.
func withVariables(env []string, secrets *task.Secrets, variables []string) []string {
	return slices.Concat(env, slices.DeleteFunc(variables, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		sameName := func(own string) bool { return own == name || strings.HasPrefix(own, name+"=") }
		return slices.ContainsFunc(env, sameName) || secrets != nil && slices.ContainsFunc(secrets.Env, sameName)
	}))
}
