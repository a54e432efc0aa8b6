package state

import (
	"cmp"

	"ecs/internal/task"
)

// NoteRollbackTold records that a caller is being told of a sandbox's rollback. It leaves any other task as it is.
type NoteRollbackTold struct {
	Task    task.ID
	Attempt int // as in task.Rollback, so that a late repetition does not hide the next rollback
}

func (cmd NoteRollbackTold) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	if t == nil || t.State == task.Finished || !t.Rollback.Untold() || t.Rollback.Attempt != cmd.Attempt {
		return Outcome{Task: t, Existed: true}
	}
	next := *t
	next.Rollback = new(*t.Rollback)
	next.Rollback.Told = true
	c.put(t, &next)
	return Outcome{Task: &next}
}

// rollBack pauses a sandbox whose last attempt may have had unsaved changes. No snapshot may share t.
func (c *change) rollBack(t *task.Task, why string) {
	why = c.withFailedSave(t, why)
	if c.logVersion >= LogVersionRunningSaves {
		to := t.Saved.At
		var reason string
		if c.logVersion >= LogVersionCallers {
			reason = why
		}
		if t.Rollback.Untold() && t.Rollback.LostChanges() { // a save since the earlier loss has not brought those changes back
			to = t.Rollback.To
			reason = cmp.Or(t.Rollback.Reason, reason)
		}
		t.Rollback = &task.Rollback{At: c.now, To: to, Attempt: t.LastAttempt(), Reason: reason}
	}
	c.makeUpLostTime(t)
	c.pause(t, task.PauseLost, lostReason(t, why))
}

// noteEndedProcesses records a rollback if a container has ended with all files saved, and the owner would not notice
// that its processes are gone. An owner who has asked for the pause, or has to ask for the resume, knows that already.
// No snapshot may share t.
func (c *change) noteEndedProcesses(t *task.Task, why string) {
	if !t.Saved.Busy || t.Saved.Cause == task.PauseRequested || t.NeedsResume() {
		return
	}
	if t.Rollback.Untold() { // The report of the earlier loss must not be replaced, and covers the processes too.
		return
	}
	t.Rollback = &task.Rollback{At: c.now, To: t.Saved.At, Attempt: t.LastAttempt(), Reason: why, FilesKept: true}
}
