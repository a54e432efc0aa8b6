package session

import (
	"context"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// awaitTurn returns when the leader lets the program of an attempt start. It fails only when ctx ends.
func (s *Session) awaitTurn(ctx context.Context, id task.AttemptID) error {
	return s.askLeader(ctx, id, func(ctx context.Context, l *leaderStream) error {
		_, err := l.client.AwaitTurn(ctx, &ecsv1.TurnRequest{Token: wire.FromAttemptID(id)})
		return err
	})
}

// proposeImage proposes an image for the batch of an attempt, and returns the one that the batch runs. It fails only
// when ctx ends.
func (s *Session) proposeImage(ctx context.Context, id task.AttemptID, own task.ImagePin) (pin task.ImagePin, err error) {
	proposal := &ecsv1.ImageProposal{Token: wire.FromAttemptID(id), Pin: wire.FromImagePin(own)}
	err = s.askLeader(ctx, id, func(ctx context.Context, l *leaderStream) error {
		decided, err := l.client.ProposeImage(ctx, proposal)
		pin = wire.ToImagePin(decided)
		return err
	})
	return pin, err
}

// askLeader repeats a call for an attempt, also with each new leader, until it succeeds or ctx ends.
func (s *Session) askLeader(ctx context.Context, id task.AttemptID, call func(context.Context, *leaderStream) error) error {
	pauses := wait.Backoff{First: 50 * time.Millisecond, Longest: time.Second}
	for {
		if l := s.current.Load(); l != nil {
			err := l.ask(ctx, call)
			if err == nil {
				return nil
			}
			s.cfg.Log.Debug("the leader has not let the attempt start", "task", id.Task, "attempt", id.Attempt, "err", err)
		}
		if pauses.Wait(ctx) != nil {
			return context.Cause(ctx)
		}
	}
}

// ask gives up when the stream ends, because a leader that has fallen silent would never answer.
func (l *leaderStream) ask(ctx context.Context, call func(context.Context, *leaderStream) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	return call(ctx, l)
}
