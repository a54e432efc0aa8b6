package state

import (
	"cmp"
	"fmt"
	"slices"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// RetriesAfter returns the retries that have continued the work of b since it was submitted, oldest first. They include
// other retries of the batches that b repeats. It fails if one of them is unfinished. An incomplete retry does not count
// if it has the idempotency key of the caller's request, which replaces it.
func (sn *Snapshot) RetriesAfter(b *Batch, key string) ([]*Batch, error) {
	return retriesAfter(sn.batches, b, key)
}

func retriesAfter(in tree.Reader[*Batch], b *Batch, key string) (later []*Batch, _ error) {
	first := firstOfSeries(in, b)
	for other := range in.Values(nil) {
		mayContinue := other.RetryOf != "" && other.Template.Owner == b.Template.Owner
		isReplaced := key != "" && other.Template.Key == key && other.Uploading()
		switch {
		case !mayContinue || isReplaced || firstOfSeries(in, other) != first:
		case !other.Finished():
			return nil, &task.Error{Code: task.CodeNothingToRetry, Task: other.ID(), Message: fmt.Sprintf(
				"batch %s is already retrying these items: wait for it with `ecsctl batch results %[1]s`, or cancel it first",
				other.ID())}
		case other.Stored() && other.Template.Seq > b.Template.Seq:
			later = append(later, other)
		}
	}
	slices.SortFunc(later, func(x, y *Batch) int { return cmp.Compare(x.Template.Seq, y.Template.Seq) })
	return later, nil
}

// firstOfSeries returns the ID of the oldest batch that b is known to repeat, or that of b. The batch may be deleted.
func firstOfSeries(in tree.Reader[*Batch], b *Batch) task.ID {
	chain := retryChain(in, b)
	oldest := chain[len(chain)-1]
	return cmp.Or(oldest.RetryOf, oldest.ID())
}

// refuseSecondRetry refuses a retry whose items another retry runs, or has run since the proposer chose them. after is
// StoreBatch.After.
func (c *change) refuseSecondRetry(asked *Batch, after task.ID) error {
	if asked.RetryOf == "" || c.logVersion < LogVersionOneRetry {
		return nil
	}
	// The retried batch may just have been deleted, and its other retries count nevertheless.
	deleted := &Batch{Template: &task.Task{ID: asked.RetryOf, Owner: asked.Template.Owner}}
	later, err := retriesAfter(c.batches.byID, cmp.Or(c.batches.get(asked.RetryOf), deleted), asked.Template.Key)
	if err != nil || len(later) == 0 {
		return err
	}
	newest := later[len(later)-1].ID()
	if newest == after {
		return nil
	}
	return &task.Error{Code: task.CodeNothingToRetry, Task: newest, Message: fmt.Sprintf(
		"batch %s has just retried these items: look at `ecsctl batch results %[1]s`, and retry again if some still fail",
		newest)}
}
