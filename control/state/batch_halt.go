package state

import (
	"fmt"
	"slices"

	"ecs/internal/task"
)

// Halt says when a batch gives up. With the zero value, it never does.
type Halt struct {
	Failures int     // how many items must have failed
	Percent  float64 // the same as a share of all items
	Now      bool    // running items are cancelled too
}

// Failed returns how many items have ended without success, and were not cancelled.
func (b *Batch) Failed() int { return len(b.Ends) - b.Succeeded - b.Cancelled }

// WasCancelled reports whether the batch was cancelled, and has not merely halted.
func (b *Batch) WasCancelled() bool {
	return b.StopAs == task.Cancelled && (!b.Halted || b.CancelledAfterHalt)
}

// mustHalt reports whether the batch still runs, although as many items have failed as Halt says.
func (b *Batch) mustHalt() bool {
	if b.Halt == (Halt{}) || b.StopAs != "" || b.Finished() {
		return false
	}
	// A single division has the same result on every machine, and is rounded as Percent was when it was parsed.
	return b.Failed() >= b.Halt.Failures && float64(100*b.Failed())/float64(b.Items) >= b.Halt.Percent
}

// haltBatches halts the batches in which the last command has made too many items fail. No waiting item can
// therefore take the place of the failed one. The command can't do this itself, because it may be in the middle
// of changing other items.
func (c *change) haltBatches() {
	for _, b := range c.batches.halting {
		if !b.mustHalt() {
			continue
		}
		b.Halted = true
		c.endUnstarted(b, task.Cancelled, fmt.Sprintf("its batch halted after %d of %d items had failed", b.Failed(), b.Items))
		for _, t := range slices.Collect(openItems(c.tasks, b)) {
			if b.Halt.Now || t.State == task.Pending {
				Stop{Task: t.ID, Outcome: task.Cancelled, Reason: b.StopReason}.apply(c)
			}
		}
	}
	c.batches.halting = nil
}

// inHaltedBatch reports whether an unfinished task is an item of a batch that has halted.
func (c *change) inHaltedBatch(t *task.Task) bool {
	return t.Batch != "" && c.batches.get(t.Batch).Halted
}
