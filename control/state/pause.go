package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/internal/task"
)

// resumeTries is how many attempts in a row may be lost before their start until a resume counts as failed.
const resumeTries = 4

// continueSaved decides what becomes of a sandbox with saved files whose attempt has just ended with the result r. It
// returns false if the task is to finish. That happens only if its owner has asked for it or has set a limit, or if
// a sandbox that nobody meant to pause has ended by its own fault.
func (c *change) continueSaved(t *task.Task, r *task.Result) bool {
	ended := &t.Attempts[len(t.Attempts)-1]
	atLimit := t.StopAs == task.DeadlineExceeded || r.Outcome == task.TimedOut
	inTime := r.Outcome == task.Paused && t.Saved.Cause == task.PauseRequested
	// No call reaches a resumed sandbox before the state knows that it runs.
	untouched := t.State == task.Assigned && t.Saved.Attempt < ended.Number
	missed := c.missedStop(t, r, untouched)
	// Such a sandbox is stopped at a limit only if its pause has failed, which must not cost its last save too.
	unpaused := atLimit && task.PausesByDefault(t)
	outlivesLimit := inTime || unpaused || missed || t.Spec.PauseAtDeadline || t.PauseWanted || task.KeepsEarlierPause(t)
	if t.StopAs == task.Cancelled || atLimit && !outlivesLimit {
		return false
	}
	if onlyInsured(t) && !untouched && !unpaused && !r.Outcome.Infrastructure() {
		return false
	}
	if missed {
		t.StopReason = "" // the stop is not what has ended the container
	}
	why := cmp.Or(t.StopReason, r.Reason, string(r.Outcome))
	t.State, t.StopAs, t.StopReason, t.StopGrace = task.Pending, "", "", 0
	c.useBlob(t.Owner, t.Saved.Digest, 1)
	c.useImage(t, -1)
	t.Spec = t.Spec.FromSaved(t.Saved.Digest, t.Saved.Platform)
	t.Spec.Stored.NeedsHoles = c.images.current().needsHoles(t.Owner, t.Saved.Digest)
	switch {
	case r.Outcome == task.Paused:
		ended.Reason = c.afterSave(t)
	case !untouched:
		c.rollBack(t, why)
	case missed:
		c.pause(t, task.PauseResumeFailed, missedStartReason)
	case !r.Outcome.Infrastructure() || c.failedStarts(t) >= resumeTries:
		c.pause(t, task.PauseResumeFailed, "it could not be resumed: "+why)
	}
	c.pauseIfWanted(t)
	if r.Outcome == task.Paused {
		c.noteEndedProcesses(t, ended.Reason)
	}
	t.Attempts = slices.Clone(t.Attempts[max(0, len(t.Attempts)-(task.KeptAttempts-1)):])
	return true
}

// onlyInsured reports whether the saved files of a task serve only against the loss of its machine. It must have some.
func onlyInsured(t *task.Task) bool { return t.Saved.NeverPaused() && !t.Spec.PauseAtDeadline }

func lostReason(t *task.Task, why string) string {
	since := t.Saved.At
	if t.Rollback.Untold() && t.Rollback.LostChanges() {
		since = t.Rollback.To
	}
	return fmt.Sprintf("its container has ended (%s), so it has lost all changes since %s", why, since.UTC().Format(time.RFC3339))
}

// The reasons of pauses that lose nothing.
const (
	pausedOnRequest  = "it was paused on request"
	pausedAtDeadline = "it was paused at its deadline"
)

// afterSave pauses a sandbox whose container has ended with all files saved, or leaves it in the queue. It
// returns the reason for the end of the attempt.
func (c *change) afterSave(t *task.Task) string {
	t.PauseError, t.SaveError = "", ""
	switch {
	case t.Saved.Cause == task.PauseMove:
		t.Moves++
		if t.ResumeFor > 0 { // it has run, although its start has not reached the log
			t.MovedDeadline, t.ResumeFor = c.now.Add(t.ResumeFor), 0
		}
		return "it was moved with its files, because its machine was drained, stopped or removed"
	case t.Saved.Cause == task.PauseRequested:
		c.pause(t, task.PauseRequested, pausedOnRequest)
		return pausedOnRequest
	case t.Saved.Cause == task.PauseIdle:
		c.pause(t, task.PauseIdle, "it was paused because "+t.Spec.UnusedReason())
		return t.Paused.Reason
	case t.Overdue(c.now): // otherwise its owner has moved the deadline at the last moment
		c.pause(t, task.PauseDeadline, pausedAtDeadline)
	}
	return pausedAtDeadline
}

// failedStarts counts the attempts since the last move or resume, except those that waited for an outage to end.
// Older log versions count no attempt that was passed on. So few of a sandbox's listed attempts may then count that a
// start which fails on every node is repeated forever.
func (c *change) failedStarts(t *task.Task) (n int) {
	for _, a := range slices.Backward(t.Attempts) {
		if a.Outcome == task.Paused || !a.RetryAt.IsZero() {
			break
		}
		if !a.PassedOn || c.logVersion >= logVersionFailedResume && !a.SourceFailed {
			n++
		}
	}
	return n
}

// pause marks a pending task that no snapshot shares as paused.
func (c *change) pause(t *task.Task, cause task.PauseCause, reason string) {
	t.Paused, t.ResumeFor = &task.Pause{Since: c.now, Cause: cause, Reason: reason}, 0
	if c.outlivesMissedDeadline(t) {
		keepPaused(t)
	}
}

// keepPaused makes a sandbox expire like one that its owner has paused; see task.Task.KeepsDeadline.
// No snapshot may share t.
func keepPaused(t *task.Task) {
	t.Saved = new(*t.Saved)
	t.Saved.Cause = task.PauseRequested
}

// pauseWaiting takes a sandbox with saved files out of the queue.
func (c *change) pauseWaiting(t *task.Task, cause task.PauseCause, reason string) *task.Task {
	next := *t
	if cause != task.PauseLost || !onlyInsured(t) { // a resume that was given up must not keep such a sandbox for weeks
		keepPaused(&next)
	}
	c.pause(&next, cause, reason)
	c.put(t, &next)
	return &next
}

// outlivesDeadline returns the task if a Stop for its deadline must not end it, and otherwise nil.
// missed is Stop.Missed.
func (c *change) outlivesDeadline(t *task.Task, missed bool) *task.Task {
	missed = missed && c.logVersion >= logVersionMissedTime
	switch {
	case t.Paused != nil && !c.now.Before(t.Expires()):
		if missed {
			return c.renewPause(t)
		}
	case t.Paused != nil, t.ResumeFor > 0, !t.MovedDeadline.IsZero() && !t.Overdue(c.now):
		return t // the proposer saw an earlier deadline
	case t.PausesAtDeadline() && t.PauseError == "":
		return t
	case t.Spec.PauseAtDeadline && t.State == task.Pending && t.Saved != nil:
		return c.pauseWaiting(t, task.PauseDeadline, pausedAtDeadline)
	case t.State == task.Pending && c.missedStart(t):
		return c.pauseWaiting(t, task.PauseResumeFailed, missedStartReason)
	case missed && t.State == task.Running && t.Saved != nil:
		return c.wantPause(t)
	}
	return nil
}

// expiredReason is the reason for the end of a sandbox that has stayed paused until it expired.
func expiredReason(t *task.Task) string {
	limit := "timeouts.paused"
	if t.Spec.PauseByDefault && t.Spec.Timeouts.Paused == 0 && task.PausedTimeout(t) == t.Spec.Retention {
		limit = "retention"
	}
	return fmt.Sprintf("it was paused for its limit of %v (%s), so its files were deleted", task.PausedTimeout(t), limit)
}

// savedMemory is the Size of those parts of a task that only SetHosts changes from its first save until its end.
func savedMemory(t *task.Task) int64 {
	return Size(&task.Task{Key: t.Key, Spec: t.Spec.FromSaved("", "")})
}

// useSaved is like useImage, for the saved files of a task. Such a task can become paused at any time, and no queue or node
// then limits its record. So that shares the memory of its owner's images.
func (c *change) useSaved(t *task.Task, sign int) {
	if t.Saved != nil {
		c.useBlob(t.Owner, t.Saved.Digest, sign)
		c.images.countMemory(t.Owner, int64(sign)*savedMemory(t))
	}
}

// dropSaved gives up the saved files of a task that has just got its result.
func (c *change) dropSaved(t *task.Task) {
	if t.Saved != nil && len(t.Spec.Outputs) > 0 && t.Result.Outputs == nil {
		t.Result.Outputs = &task.Outputs{Lost: "the sandbox was not running when it ended"}
	}
	c.useSaved(t, -1)
	t.Saved, t.Paused = nil, nil
	t.PauseWanted = false
}

// ErrPaused refuses a request that needs a running sandbox. The task must be paused.
func ErrPaused(t *task.Task) error {
	advice := fmt.Sprintf("`ecsctl resume %s` starts it from its saved files", t.ID)
	if cannotStart(t) {
		advice = "it stays paused, and cannot resume until that is fixed"
	} else if task.PausedUnasked(t) {
		advice += ", which are kept until " + t.Expires().UTC().Format(time.RFC3339)
	}
	return &task.Error{Code: task.CodePaused, Task: t.ID, Message: t.Paused.Reason + "; " + advice}
}

// cannotStart reports whether a paused sandbox has failed to resume because of its own settings or its saved image.
func cannotStart(t *task.Task) bool {
	if t.Paused.Cause != task.PauseResumeFailed || len(t.Attempts) == 0 {
		return false
	}
	last := t.Attempts[len(t.Attempts)-1]
	ownFault := last.Outcome == task.StartFailed || last.Outcome == task.ImageInvalid
	return ownFault && last.EndedAt.Equal(t.Paused.Since) // Otherwise a later resume has timed out in the queue.
}
