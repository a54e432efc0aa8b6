package session

import (
	"context"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// awaitTurn returns when the leader lets the program of an attempt start. It asks each new leader again, and fails
// only when ctx ends.
func (s *Session) awaitTurn(ctx context.Context, id task.AttemptID) error {
	pauses := wait.Backoff{First: 50 * time.Millisecond, Longest: time.Second}
	for {
		if l := s.current.Load(); l != nil {
			err := l.askForTurn(ctx, id)
			if err == nil {
				return nil
			}
			s.cfg.Log.Debug("the attempt did not get its turn", "task", id.Task, "attempt", id.Attempt, "err", err)
		}
		if pauses.Wait(ctx) != nil {
			return context.Cause(ctx)
		}
	}
}

// askForTurn gives up when the stream ends, because a leader that has fallen silent would never answer.
func (l *leaderStream) askForTurn(ctx context.Context, id task.AttemptID) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	_, err := l.client.AwaitTurn(ctx, &ecsv1.TurnRequest{Token: wire.FromAttemptID(id)})
	return err
}
