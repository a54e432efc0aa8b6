package state

import (
	"slices"
	"time"

	"ecs/internal/task"
)

// LongestWaitOnNode is the longest time that a prepared item waits on its node for its turn. It is below the default
// queue limit of waiting callers.
const LongestWaitOnNode = 30 * time.Second

// ReleaseItems puts held items of a batch back into the queue, as far as the batch has room for them. The leader
// proposes it shortly before their turns; see Snapshot.ReleasesAtRate.
type ReleaseItems struct {
	Batch task.ID
	Items []task.ID
}

func (cmd ReleaseItems) apply(c *change) Outcome {
	if c.logVersion < LogVersionReturnedItems {
		return Outcome{Err: ErrLogVersionPending("releasing items")}
	}
	for _, id := range cmd.Items {
		t := c.task(id)
		if t != nil && t.Held() && t.Batch == cmd.Batch && Releasable(c.batches.get(t.Batch)) > 0 {
			c.release(t)
		}
	}
	return Outcome{}
}

// Releasable returns how many held items the batch has room for, whatever its rate is.
func Releasable(b *Batch) int { return max(0, min(b.Held, -excess(b))) }

// ReleasesAtRate reports whether the held items of a batch wait for ReleaseItems. The state can't release those
// itself, because only the leader knows when the next turn is.
func (sn *Snapshot) ReleasesAtRate(b *Batch) bool { return releasesAtRate(b, sn.LogVersion()) }

func releasesAtRate(b *Batch, logVersion uint32) bool {
	return b != nil && b.Rate > 0 && logVersion >= LogVersionReturnedItems
}

// awaitTurn holds a task that is about to enter the queue again, if it is an item of a batch with a rate. No snapshot
// may share t.
func (c *change) awaitTurn(t *task.Task) {
	if t.Batch != "" && releasesAtRate(c.batches.get(t.Batch), c.logVersion) {
		t.Hold.Since = c.now
	}
}

// IsRecalled reports whether a task is an item that should give its node back, unless its agent has already prepared it.
func IsRecalled(t *task.Task) bool {
	return t.State == task.Assigned && t.Live().Reason == task.ReturnedReason
}

// recallItems recalls those items on nodes that could not start soon after a change of their batch. They would
// otherwise hold their nodes until they have their image and their files, which can take long.
func (c *change) recallItems(b *Batch, slowed bool) {
	if c.logVersion < LogVersionReturnedItems {
		return
	}
	var assigned []*task.Task
	kept := b.Parallel
	for t := range openItems(c.tasks, b) {
		if t.State == task.Running {
			kept--
		} else if t.State == task.Assigned && !IsRecalled(t) {
			assigned = append(assigned, t)
		}
	}
	if b.Paused {
		kept = 0
	} else if turns := b.Rate * LongestWaitOnNode.Seconds(); slowed && turns < float64(kept) {
		kept = int(turns)
	}
	for _, t := range assigned[min(max(kept, 0), len(assigned)):] {
		next := *t
		next.Attempts = slices.Clone(t.Attempts)
		next.Live().Reason = task.ReturnedReason
		c.put(t, &next)
	}
}

// isReturn reports whether an agent has ended an attempt because the leader asked it to give its node back.
func (c *change) isReturn(t *task.Task, r *task.Result) bool {
	return c.logVersion >= LogVersionReturnedItems && t.Batch != "" &&
		r.Outcome == task.Cancelled && r.Reason == task.ReturnedReason
}

// returnItem ends an attempt that has given its node back without a start. The item is held until its turn is near,
// unless it has been stopped in the meantime.
func (c *change) returnItem(t *task.Task) *task.Task {
	next := c.endAttempt(t, task.Cancelled, task.ReturnedReason, task.Usage{})
	next.Live().PassedOn = true
	result := task.Result{Outcome: task.Cancelled, Attempt: t.LastAttempt()}
	switch {
	case t.StopAs != "":
		c.finish(next, finalResult(next, result))
	case c.inHaltedBatch(t):
		result.Reason = c.batches.get(t.Batch).StopReason
		c.finish(next, result)
	default:
		next.State = task.Pending
		next.Hold.Since = t.Live().PlacedAt // so the attempt uses up none of the item's total limit
		next.Attempts = withoutOldReturns(next.Attempts)
	}
	c.put(t, next)
	c.batches.noteImbalance(c.batches.change(t.Batch)) // its rate may have been removed
	return next
}

// withoutOldReturns shortens the attempts of an item that has never started. After a start, all have to stay, because
// the earlier ones count towards the item's retries, and the list must have no gaps.
func withoutOldReturns(attempts []task.Attempt) []task.Attempt {
	if slices.ContainsFunc(attempts, func(a task.Attempt) bool { return !a.PassedOn }) {
		return attempts
	}
	return attempts[max(0, len(attempts)-(task.KeptAttempts-1)):]
}
