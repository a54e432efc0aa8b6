package tunnel

import (
	"context"
	"errors"
	"time"

	"ecs/control/view"
	"ecs/internal/task"
	"ecs/proto/api"
)

// AwaitStart returns a task once its container runs. It is for calls that the agent serves without the helper, and
// waits and fails as the calls of Client do.
func (s *Dialer) AwaitStart(ctx context.Context, t *task.Task) (*task.Task, error) {
	t, err := s.placed(ctx, t, time.Now().Add(s.Limits.Reply))
	if err == nil && t.State != task.Running {
		// The replicated state shows a start with a delay. A read-only call into the container detects the start sooner.
		if _, err = s.Client(t).List(ctx); err == nil {
			t, err = s.placed(ctx, t, time.Now().Add(s.Limits.Reply)) // it may have been passed on to another node
		}
	}
	return t, Problem(err)
}

// Broken returns the problem for a call to a task's agent whose connection has failed.
func (s *Dialer) Broken(ctx context.Context, t *task.Task, cause error) error {
	patience := s.Limits.Verdict
	if s.beingPaused(t) {
		patience = s.Limits.Agent
	}
	now, err := s.State.AwaitTask(ctx, t, view.Wait{Until: time.Now().Add(patience)}, func(now *task.Task) bool {
		return now.Ending() || !now.IsLive(t.LastAttempt())
	})
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil || now == nil || s.agentLeaves(now):
		return s.NotRunning(t.ID, now)
	case !errors.Is(err, view.ErrTimeUp):
		return err
	}
	s.Log.InfoContext(ctx, "a call to the agent of a task has failed", "task", t.ID, "err", cause)
	return &api.Problem{Code: api.CodeUnreachable, Task: string(t.ID), Detail: connectionBroke}
}

// Broke reports whether the stream of a call has ended early while its task may still run, so that another call may succeed.
func Broke(err error) bool {
	return errors.Is(err, &api.Problem{Code: api.CodeUnreachable}) || errors.Is(err, &api.Problem{Code: api.CodeCallIncomplete})
}

const connectionBroke = "the task's machine does not respond, or the connection to it broke. If the machine stays away, the task ends as lost"

// AwaitRunning waits without a time limit until the state shows that a task runs. If the task ends or is paused first, the
// error says why.
func (s *Dialer) AwaitRunning(ctx context.Context, t *task.Task) (*task.Task, error) {
	now, err := s.State.AwaitTask(ctx, t, view.Wait{}, func(t *task.Task) bool { return t.Ending() || t.State == task.Running || t.Paused != nil })
	if now == nil || err == nil && (now.Ending() || now.State != task.Running) {
		return nil, s.NotRunning(t.ID, now)
	}
	return now, err
}
