package state

import "ecs/internal/task"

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
		if t != nil && t.Held() && t.Batch == cmd.Batch && c.batches.get(t.Batch).Releasable() > 0 {
			c.release(t)
		}
	}
	return Outcome{}
}

// Releasable returns how many held items the batch has room for, whatever its rate is.
func (b *Batch) Releasable() int { return max(0, min(b.Held, -excess(b))) }

// ReleasesAtRate reports whether the held items of a batch wait for ReleaseItems. The state can't release those
// itself, because only the leader knows when the next turn is.
func (sn *Snapshot) ReleasesAtRate(b *Batch) bool { return releasesAtRate(b, sn.LogVersion()) }

func releasesAtRate(b *Batch, logVersion uint32) bool {
	return b != nil && b.Rate > 0 && logVersion >= LogVersionReturnedItems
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
	}
	c.put(t, next)
	c.batches.noteImbalance(c.batches.change(t.Batch)) // its rate may have been removed
	return next
}
