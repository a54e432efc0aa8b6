package sandbox

import (
	"context"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// TellRollback returns an error with api.CodeRolledBack if a sandbox has had a task.Rollback, and no caller has been told yet.
// The request must then fail with that error before it has any effect. Requests that overlap may all get it, but no later one does.
// Unless there is something to tell, TellRollback needs no leader.
//
// It is for requests whose errors reach the sandbox's user. Resumes and health checks are not among them, because frameworks
// replace a sandbox when those fail. Nor are the requests of visitors to its ports.
func (l *Lifecycle) TellRollback(ctx context.Context, t *task.Task) error {
	if !t.Rollback.Untold() {
		return nil
	}
	t, err := l.current(ctx, t) // the caller may have been told through another node
	if err != nil || !t.Rollback.Untold() {
		return err
	}
	// A change that fails may still take effect, so the caller is told in any case.
	if err := l.Change(ctx, state.NoteRollbackTold{Task: t.ID, Attempt: t.Rollback.Attempt}, "record that a rollback was reported"); err != nil {
		l.Log.InfoContext(ctx, "the rollback of a sandbox may be reported twice", "task", t.ID, "err", err)
	}
	return &api.Problem{Code: api.CodeRolledBack, Task: string(t.ID), Detail: t.Rollback.Explain() + ". This call has had no effect, and you can repeat it"}
}
