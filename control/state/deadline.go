package state

import (
	"fmt"
	"time"

	"ecs/internal/access"
	"ecs/internal/task"
)

// MoveDeadline sets the deadline of an unfinished task to In from now, by the leader's clock. A repetition
// of the command therefore moves the deadline by the time between the two.
//
// The deadline may always move to an earlier time. A later one must be within the task's run limit and
// the current ceiling of its owner.
type MoveDeadline struct {
	Task  task.ID
	Owner string // who asks; it must be the task's owner
	In    time.Duration
	// OnlyLater leaves the task unchanged if its deadline is already later, or if it has none.
	OnlyLater bool
}

func (cmd MoveDeadline) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	switch {
	case c.logVersion < LogVersionExec:
		return Outcome{Err: ErrLogVersionPending("moving a deadline")}
	case cmd.In <= 0 || cmd.In > task.MaxTimeout:
		return refuse(task.CodeBadRequest, fmt.Sprintf("a deadline must be in the future, by at most %v", task.MaxTimeout))
	case t == nil || t.Owner != cmd.Owner:
		return refuse(task.CodeNotFound, "no such task")
	case t.State == task.Finished:
		return refuse(task.CodeNotRunning, fmt.Sprintf("the task has finished as %s, so its deadline can't be moved; submit a new task", t.Result.Outcome))
	case t.StopAs != "":
		return refuse(task.CodeNotRunning, fmt.Sprintf("the task is being stopped as %s, so its deadline can't be moved; submit a new task", t.StopAs))
	case t.Paused != nil:
		return Outcome{Err: ErrPaused(t)}
	}
	old, deadline := t.Deadline(), c.now.Add(cmd.In)
	if t.ResumeFor > 0 {
		old = c.now.Add(t.ResumeFor)
	}
	if deadline.Equal(old) || cmd.OnlyLater && (old.IsZero() || deadline.Before(old)) {
		return Outcome{Task: t, Existed: true}
	}
	if old.IsZero() || deadline.After(old) {
		if err := c.refuseLater(t, cmd.In); err != nil {
			return Outcome{Err: err}
		}
	}
	next := *t
	next.MovedDeadline = deadline
	if t.Spec.PauseByDefault { // A failed pause at the old deadline says nothing about the new one.
		next.PauseError = ""
	}
	c.noteSpan(&next, cmd.In)
	if t.ResumeFor > 0 {
		next.ResumeFor = cmd.In
	}
	c.put(t, &next)
	return Outcome{Task: &next}
}

// refuseLater returns an error if the task may not run for that much longer.
func (c *change) refuseLater(t *task.Task, in time.Duration) error {
	var ran time.Duration
	if a := t.Live(); a != nil && !a.StartedAt.IsZero() {
		ran = max(0, c.now.Sub(a.StartedAt)) // the agent's clock may be ahead
	}
	left := func(limit time.Duration) time.Duration { return max(0, limit-ran).Truncate(time.Second) }
	run := t.Spec.Timeouts.Run
	if ceilings, ok := c.access.ceilings.Get([]byte(t.Owner)); ok && ceilings.Run > 0 {
		if longest := LongestRun(ceilings.Run, t.Spec.Timeouts); longest <= run && ran+in > longest {
			return &task.Error{Code: task.CodeForbidden, Message: fmt.Sprintf("a task of %s may run for at most %v, so this deadline can be at most %v from now "+
				"(an admin can change this for new tasks with `ecsctl keys update %s --max-run`)", access.OwnerText(t.Owner), ceilings.Run, left(longest), t.Owner)}
		}
	}
	if ran+in > run {
		return &task.Error{Code: task.CodeInvalidTask, Message: fmt.Sprintf("the task ends at its run timeout of %v, so its deadline can be at most %v from now; "+
			"a task that needs more time must be submitted with a longer timeouts.run", run, left(run))}
	}
	return nil
}
