package state

import (
	"strings"
	"time"

	"ecs/internal/task"
)

// This file has the rules by which an outage does not use up the time of a saved sandbox:
//   - If the sandbox cannot run at its deadline, it stays paused for its Timeouts.Paused.
//   - If its deadline passes while no leader works, a running sandbox is paused instead of stopped.
//   - If the interruption ends before the deadline, the deadline moves by the length of the interruption.
//   - If a paused sandbox expires while no leader works, its Timeouts.Paused begins again.

// shortInterruption is the longest interruption that leaves a deadline as it is, so that an ordinary move keeps it.
const shortInterruption = time.Minute

const (
	missedStartReason = "it was saved because its machine left, and could not start again before its deadline"
	// renewedNote is appended to the reason of a pause.
	renewedNote = "; it was due to expire while the cluster was down, so it is kept for longer"
)

// missedStart reports whether a sandbox has reached its deadline during a move.
func (c *change) missedStart(t *task.Task) bool {
	return c.logVersion >= logVersionMissedTime && t.Moving() && t.Overdue(c.now)
}

// missedStop reports whether a saved sandbox was asked to stop at its deadline, but was not known to run by then.
// r is the result of its last attempt, and untouched means that no call has reached that attempt.
func (c *change) missedStop(t *task.Task, r *task.Result, untouched bool) bool {
	if c.logVersion < logVersionMissedTime || t.StopAs != task.DeadlineExceeded || !t.Overdue(c.now) {
		return false
	}
	return untouched || r.Outcome.Infrastructure() || r.Outcome == task.Paused
}

// outlivesMissedDeadline reports whether a sandbox that has just been paused is kept beyond its deadline.
func (c *change) outlivesMissedDeadline(t *task.Task) bool {
	if c.logVersion < logVersionMissedTime || !t.KeepsDeadline() {
		return false
	}
	deadline := t.Expires()
	if task.PausesByDefault(t) && t.PauseError == "" { // After a failed pause, the last save gets only the retention.
		deadline = deadline.Add(-task.PausedTimeout(t))
	}
	return t.Paused.Cause == task.PauseResumeFailed || !c.now.Before(deadline)
}

// makeUpTime moves the deadline of a sandbox by the time for which it has been interrupted, as far as its run timeout
// allows. No snapshot may share t.
func (c *change) makeUpTime(t *task.Task, interruptedAt time.Time) {
	missed := c.now.Sub(interruptedAt)
	if c.logVersion < logVersionMissedTime || missed <= shortInterruption || t.Deadline().IsZero() {
		return
	}
	left := min(t.Deadline().Sub(interruptedAt), t.Spec.Timeouts.Run)
	if later := c.now.Add(left); later.After(t.Deadline()) {
		t.MovedDeadline = later
	}
}

// makeUpLostTime is makeUpTime for a sandbox whose node has lost it. The time of the loss is unknown, so the
// interruption counts from the last save, after which all work is lost anyway. No snapshot may share t.
func (c *change) makeUpLostTime(t *task.Task) {
	lost := t.Attempt(t.LastAttempt())
	if !lost.Outcome.Infrastructure() || !t.KeepsDeadline() || t.Overdue(c.now) {
		return
	}
	since := t.Saved.At
	if lost.PlacedAt.After(since) {
		since = lost.PlacedAt
	}
	c.makeUpTime(t, since)
}

// renewPause begins the Timeouts.Paused of a paused sandbox again.
func (c *change) renewPause(t *task.Task) *task.Task {
	next := *t
	if !task.KeepsEarlierPause(t) { // A pause by default gets only its retention again.
		keepPaused(&next)
	}
	c.pause(&next, t.Paused.Cause, strings.TrimSuffix(t.Paused.Reason, renewedNote)+renewedNote)
	c.put(t, &next)
	return &next
}

// wantPause has the leader pause a running sandbox. If its container is lost or the pause fails, the last save is kept.
func (c *change) wantPause(t *task.Task) *task.Task {
	next := *t
	next.PauseWanted = true
	if t.Saved != nil {
		keepPaused(&next)
	}
	c.put(t, &next)
	return &next
}

// forgoSave drops the saved files of a sandbox that is being stopped at its deadline, and that its owner has cancelled
// as well. It then ends with the first outcome, even if its node turns out to be lost.
func (c *change) forgoSave(t *task.Task) *task.Task {
	next := *t
	c.useSaved(t, -1)
	next.Saved = nil
	c.put(t, &next)
	return &next
}
