package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/internal/task"
)

// maxParallel is the highest Batch.Parallel that the API accepts.
const maxParallel = 10_000

// UpdateBatch changes the pace of a batch that has not ended. A field that is zero or nil changes nothing.
type UpdateBatch struct {
	Batch    task.ID
	Parallel int
	Rate     *float64 // 0 removes the limit
	Paused   *bool
}

func (cmd UpdateBatch) apply(c *change) Outcome {
	b := c.batches.get(cmd.Batch)
	switch {
	case c.logVersion < LogVersionBatchUpdates:
		return Outcome{Err: ErrLogVersionPending("changing a batch")}
	case cmd.Parallel < 0 || cmd.Parallel > maxParallel || cmd.Rate != nil && !(*cmd.Rate >= 0):
		return refuse(task.CodeBadRequest, "the change of the batch is malformed")
	case b == nil || b.Timing != nil:
		return refuse(task.CodeNotFound, "there is no such batch")
	case isEnding(b):
		return refuse(task.CodeStale, fmt.Sprintf("batch %s starts no more items, because it has finished, "+
			"halted or been cancelled: a retry of it runs the items that have not succeeded", b.ID()))
	}
	b = c.batches.change(cmd.Batch)
	b.Parallel = cmp.Or(cmd.Parallel, b.Parallel)
	slowed := cmd.Rate != nil && isSlower(*cmd.Rate, b.Rate)
	if cmd.Rate != nil {
		c.changeRate(b, *cmd.Rate)
	}
	if cmd.Paused != nil {
		b.Paused = *cmd.Paused
	}
	c.recallItems(b, slowed)
	c.batches.noteImbalance(b)
	return Outcome{}
}

// isSlower compares two rates, of which 0 means no limit.
func isSlower(rate, than float64) bool { return rate > 0 && (than == 0 || rate < than) }

// changeRate sets the rate of a batch. If that slows the batch down, its queued items are held. They would otherwise
// fill the nodes and use up their time limits while they wait for their turns.
func (c *change) changeRate(b *Batch, rate float64) {
	if isSlower(rate, b.Rate) {
		for _, t := range slices.Collect(openItems(c.tasks, b)) {
			if t.InQueue() {
				c.hold(t)
			}
		}
	}
	b.Rate = rate
}

// isEnding reports whether a batch has finished, halted or been cancelled, so that it starts no further attempt.
func isEnding(b *Batch) bool { return b.Finished() || b.StopAs == task.Cancelled }

// AwaitsResume reports whether the batch is paused, and has not been ended in the meantime.
func (b *Batch) AwaitsResume() bool { return b.Paused && !isEnding(b) }

// ExplainHold says why a batch holds an item.
func ExplainHold(b *Batch) string {
	switch {
	case b.Paused:
		return "its batch is paused"
	case excess(b) >= 0:
		return fmt.Sprintf("its batch runs at most %d of its items at once", b.Parallel)
	}
	return fmt.Sprintf("its batch starts items at a rate of at most %.7g per second", b.Rate)
}

// excess returns how many tasks of a batch should be held in addition to those that are. It is negative if the
// batch has room for more.
func excess(b *Batch) int {
	open := b.Started - len(b.Ends)
	if b.StopAs != "" { // Ends also has the items that never started
		open = b.Items - len(b.Ends)
	}
	if b.Paused {
		return open - b.Held
	}
	return open - b.Held - b.Parallel
}

// noteImbalance remembers a batch for balanceBatches, if it has items to hold or to release.
func (x *batchChange) noteImbalance(b *Batch) {
	due := excess(b) > 0 && b.Queued > 0 || excess(b) < 0 && b.Held > 0
	if due && !slices.Contains(x.unbalanced, b) {
		x.unbalanced = append(x.unbalanced, b)
	}
}

// balanceBatches takes items out of the queue while their batch is paused or has more tasks than Parallel, and puts
// them back when it has room. With a rate, that is left to ReleaseItems, and in earlier log versions the batch has room
// for the starts of one second. Like haltBatches, it runs after each command, so no node gets such an item in between.
func (c *change) balanceBatches() {
	for _, b := range c.batches.unbalanced {
		if releasesAtRate(b, c.logVersion) && excess(b) <= 0 {
			continue
		}
		items := slices.Collect(openItems(c.tasks, b))
		for _, t := range slices.Backward(items) {
			if excess(b) > 0 && t.InQueue() {
				c.hold(t)
			}
		}
		assigned := 0
		for _, t := range items {
			if t.State == task.Assigned {
				assigned++
			}
		}
		for _, t := range items {
			if excess(b) < 0 && t.Held() && (b.Rate == 0 || float64(b.Queued+assigned) < b.Rate) {
				c.release(t)
			}
		}
	}
	c.batches.unbalanced = nil
}

// hold takes an item out of the queue.
func (c *change) hold(t *task.Task) {
	next := *t
	next.Hold.Since = c.now
	c.put(t, &next)
}

// release puts a held item back into the queue.
func (c *change) release(t *task.Task) {
	next := *t
	next.Hold.Lasted += max(0, c.now.Sub(t.Hold.Since))
	next.Hold.Since = time.Time{}
	next.Hold.ReleasedAt = c.now
	c.put(t, &next)
}
