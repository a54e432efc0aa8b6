package state

import (
	"time"

	"ecs/internal/task"
)

// NotePauseAsked records that a caller has asked to pause a live attempt. It precedes the save, which may take minutes,
// so that no CleanUp ends the sandbox meanwhile. The note stays if the pause fails, because the caller wants the files.
type NotePauseAsked struct {
	AttemptID task.AttemptID
}

func (cmd NotePauseAsked) apply(c *change) Outcome {
	t := c.liveTask(cmd.AttemptID)
	switch {
	case c.logVersion < LogVersionCleanUps:
		return Outcome{Err: ErrLogVersionPending("noting a pause")}
	case t == nil || t.StopAs != "":
		return c.stale(cmd.AttemptID)
	}
	next := *t
	next.PauseAskedFor = cmd.AttemptID.Attempt
	c.put(t, &next)
	return Outcome{Task: &next}
}

// CleanUp cancels a task that a client no longer needs, unless Keeps is true. A sandbox that is kept is paused again
// if it has been resumed, or if its pause has failed.
type CleanUp struct {
	Task   task.ID
	Reason string        // as in Stop
	Grace  time.Duration // as in Stop
	// KeepResumed also keeps a sandbox that runs again after a requested pause.
	KeepResumed bool
}

// Keeps reports whether the command leaves a task's files in place.
func (cmd CleanUp) Keeps(t *task.Task) bool {
	if t.State == task.Finished || t.StopAs == task.Cancelled {
		return false
	}
	wasPaused := t.Saved != nil && (t.PauseAskedFor > 0 || t.Saved.PausedFor() == task.PauseRequested)
	return t.Paused != nil || isPausing(t) || t.IsResuming() || cmd.KeepResumed && wasPaused
}

// isPausing reports whether a pause of the live attempt has begun.
func isPausing(t *task.Task) bool {
	if t.Live() == nil {
		return false
	}
	attempt := t.LastAttempt()
	savedForPause := t.Saved != nil && t.Saved.Attempt == attempt && !t.Saved.Running && t.Saved.Cause != task.PauseMove
	return t.PauseAskedFor == attempt || t.PauseWanted || savedForPause
}

func (cmd CleanUp) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	switch {
	case c.logVersion < LogVersionCleanUps:
		return Outcome{Err: ErrLogVersionPending("a clean-up")}
	case t == nil || !cmd.Keeps(t):
		return Stop{Task: cmd.Task, Outcome: task.Cancelled, Reason: cmd.Reason, Grace: cmd.Grace}.apply(c)
	case t.Paused != nil || t.PauseWanted:
		return Outcome{Task: t, Existed: true}
	case t.State == task.Pending:
		return c.pauseAgain(t)
	case t.PauseAskedFor == t.LastAttempt(): // That pause may have failed, and nobody is left to repeat it.
		return Outcome{Task: c.wantPause(t)}
	case isPausing(t):
		return Outcome{Task: t, Existed: true}
	case t.IsResuming() && wasPausedUnasked(t): // A wanted pause would count as a requested one.
		next := *t
		next.ResumeFor = min(t.ResumeFor, briefResume)
		c.put(t, &next)
		return Outcome{Task: &next}
	}
	return Outcome{Task: c.wantPause(t)}
}

// briefResume is the time to the deadline of a sandbox that is no longer needed, but is being started already.
const briefResume = time.Second

// wasPausedUnasked reports whether a sandbox has the files of a pause by default, and was never paused on request.
func wasPausedUnasked(t *task.Task) bool {
	return t.Spec.PauseByDefault && isAutomatic(t.Saved.PausedFor())
}

// pauseAgain takes a sandbox out of the queue, without making it stay for longer than its earlier pause would have.
func (c *change) pauseAgain(t *task.Task) Outcome {
	if t.State != task.Pending || !wasPausedUnasked(t) {
		return PauseWaiting{Task: t.ID, After: t.LastAttempt()}.apply(c)
	}
	next := *t
	switch lost := lossBeforeWaiting(t); {
	case lost != "":
		c.pause(&next, task.PauseLost, lost)
	case t.Saved.PausedFor() == task.PauseIdle:
		c.pause(&next, task.PauseIdle, "it was paused because "+t.Spec.UnusedReason())
	default:
		c.pause(&next, task.PauseDeadline, pausedAtDeadline)
	}
	c.put(t, &next)
	return Outcome{Task: &next}
}
