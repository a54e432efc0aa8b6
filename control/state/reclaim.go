package state

import (
	"cmp"
	"slices"
	"time"

	"ecs/internal/task"
)

// logVersionReclaim is the first log version with task.Task.Recovery.
const logVersionReclaim = 9

// seekSandboxes lets agents claim the unfinished sandboxes of a state that is being recovered.
func (c *change) seekSandboxes() {
	if c.before.LogVersion() < logVersionReclaim || isNewCopy(c.copyOf, c.incarnation) {
		return
	}
	for t := range c.before.Unfinished() {
		if t.Spec.Exec && t.Batch == "" {
			next := *t
			next.Recovery = task.RecoverySought
			c.put(t, &next)
		}
	}
}

// reclaim makes an attempt that a registering agent names the live one, if its task is a sought sandbox. This starts no
// container, so it checks neither capacity nor ceilings.
func (c *change) reclaim(id task.AttemptID, n *task.Node) {
	t := c.task(id.Task)
	if t == nil || t.Recovery != task.RecoverySought || t.StopAs == task.Cancelled {
		return
	}
	next := *t
	switch {
	case t.IsLive(id.Attempt) && t.Live().Node == n.ID:
		next.Attempts = slices.Clone(t.Attempts)
	case c.mayRunUnknown(t, id, n):
		next.Attempts = append(c.attemptsBefore(t, id.Attempt), task.Attempt{Number: id.Attempt, Node: n.ID, Zone: n.Zone, PlacedAt: c.now})
		next.StopAs, next.StopReason, next.StopGrace = "", "", 0 // these were meant for another attempt
		next.Rollback = nil                                      // it has gone on elsewhere, with files that this state does not know
		if t.Saved != nil {                                      // the saved files must not pass for those of this attempt
			next.Saved = new(*t.Saved)
			next.Saved.Attempt = min(t.Saved.Attempt, id.Attempt-1)
		}
	default:
		return
	}
	// The agent does not report a start again that the earlier cluster has acknowledged.
	next.State, next.Recovery = task.Running, task.RecoveryClaimed
	next.Paused, next.PauseError, next.ResumeFor, next.BackingOff = nil, "", 0, false
	live := next.Live()
	live.Epoch, live.StartedAt = id.Epoch, cmp.Or(live.StartedAt, c.now)
	if t.ResumeFor > 0 {
		next.MovedDeadline = c.now.Add(t.ResumeFor)
	}
	c.renewDeadline(&next, n)
	c.put(t, &next)
}

// mayRunUnknown reports whether a node can be running an attempt that this state has not placed there. Its number may be
// lower than the last one, because it may come from a cluster that was restored from an older backup.
func (c *change) mayRunUnknown(t *task.Task, id task.AttemptID, n *task.Node) bool {
	if ended := t.Attempt(id.Attempt); id.Attempt < 1 || ended != nil && ended.Epoch == id.Epoch {
		return false
	}
	// Other labels may have been changed since the start, and they protect no team.
	onTeams := slices.DeleteFunc(slices.Clone(t.Spec.Placement.Constraints), func(k task.Constraint) bool { return k.Label != task.LabelTeam })
	return OpenTo(n, t.Owner) && n.Unmet(onTeams) == nil && !c.before.RecoveredLongAgo(c.now)
}

// RecoveredLongAgo reports whether every lease from before the recovery has long ended. A sandbox may stay paused for
// weeks. It must not be open to claims all that time, nor be held back again after each election.
func (sn *Snapshot) RecoveredLongAgo(now time.Time) bool {
	for n := range sn.Nodes() {
		if sn.RegisteredSinceRecovery(n.ID) && now.Sub(n.RegisteredAt) > 2*task.MaxLease {
			return true
		}
	}
	return false
}

// attemptsBefore returns a copy of the attempts that a task lists before one that it did not know. That
// is none unless it is the next one, because the list must have no gaps.
func (c *change) attemptsBefore(t *task.Task, number int) []task.Attempt {
	if number != t.LastAttempt()+1 {
		return nil
	}
	if t.Live() != nil {
		t = c.endAttempt(t, task.Interrupted, "", task.Usage{})
	}
	before := slices.Clone(t.Attempts)
	if last := len(before) - 1; last >= 0 && (t.Live() != nil || task.IsUnclaimedReason(before[last].Reason)) {
		before[last].Outcome, before[last].Reason = task.Interrupted, "the cluster was restored or recovered, and has no record of how this attempt ended"
	}
	return before
}

// renewDeadline gives a claimed sandbox its total limit again, because its owner may have moved the deadline after the backup.
// The owner may have asked for even more, so the sandbox is paused at that deadline if possible. No snapshot may share t.
func (c *change) renewDeadline(t *task.Task, n *task.Node) {
	if t.Deadline().IsZero() || t.StopAs != "" {
		return
	}
	left := t.Live().StartedAt.Add(t.Spec.Timeouts.Run).Sub(c.now)
	if renewed := c.now.Add(min(cmp.Or(t.Spec.Timeouts.Total, task.DefaultIdleTotal), left)); renewed.After(t.Deadline()) {
		t.MovedDeadline = renewed
	}
	if task.PausesByDefault(t) {
		return
	}
	if t.Spec.Idle && t.Deadline().Sub(c.now) < left && n.Attributes[task.AttributePause] == "true" && c.storeNotes.Prepared != "" {
		t.Spec.PauseAtDeadline, t.Spec.PauseByDefault = true, false
	}
}

// seekAgain ends a claimed attempt whose agent reports that the earlier cluster has saved it. This state lacks those
// files, but another agent may run the sandbox with them.
func (c *change) seekAgain(t *task.Task) *task.Task {
	next := *t
	next.Recovery = task.RecoverySought
	c.put(t, &next)
	return c.loseAttempt(&next, c.unclaimedReason(t))
}

// lossReason returns the reason for the loss of a live attempt. That is the usual one, unless a recovery has made the
// attempt's ID invalid, so that its node is not to blame.
func (c *change) lossReason(t *task.Task, usual string) string {
	switch {
	case t.Recovery == task.RecoverySought:
		return c.unclaimedReason(t)
	case c.logVersion >= logVersionReclaim && c.recoveredAt > 0 && t.Live().Epoch>>ordinalBits == c.recoveredAt:
		return task.RecoveredReason
	}
	return usual
}

// unclaimedReason returns the reason for the loss of a sought task. A task with a program of its own is sought too if
// it accepts commands, but its owner does not think of it as a sandbox.
func (c *change) unclaimedReason(t *task.Task) string {
	if c.logVersion >= logVersionLostPrograms && !t.Spec.Idle {
		return task.UnclaimedProgramReason
	}
	return task.UnclaimedReason
}
