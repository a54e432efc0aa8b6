package room

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// Limits are what the room for batches depends on.
type Limits struct {
	MaxFinished int
	// ItemsMove means that the records of items move to the object store, so that any number of them fits.
	ItemsMove bool
}

// batchPools are the promised batches and the records of their items, including those that are still to come.
type batchPools struct {
	batches, items pool
	spareRuns      []*state.Batch
}

// batchPoolsOf looks at all batches. next is a batch that is about to be added, or nil.
func batchPoolsOf(sn *state.Snapshot, l Limits, next *state.Batch) batchPools {
	p := batchPools{batches: pool{limit: amount{bytes: batchMemory}, held: make(map[string]amount)},
		items: recordPool(sn, state.Item, l.MaxFinished)}
	retried := make(map[task.ID]bool)
	if next != nil && next.RetryOf != "" {
		retried[next.RetryOf] = true
	}
	var runs []*state.Batch
	promise := func(b *state.Batch) {
		p.batches.add(b.Template.Owner, memoryOf(b))
		if !b.Finished() {
			p.items.add(b.Template.Owner, comingRecords(b))
		}
	}
	for b := range sn.Batches() {
		if b.RetryOf != "" {
			retried[b.RetryOf] = true
		}
		switch {
		case isUsualRun(b):
			runs = append(runs, b)
		case !isFailedUploadOf(b, next):
			promise(b)
		}
	}
	for _, b := range runs {
		isOlder := b.Superseded && !sn.IsNewestRun(b)
		if retried[b.ID()] || !isOlder && !isNextRunOf(b, next) {
			promise(b)
			continue
		}
		p.spareRuns = append(p.spareRuns, b)
		p.items.add(b.Template.Owner, amount{}.minus(recordsOf(b)))
	}
	return p
}

// isUsualRun reports whether a batch is a finished run of a schedule that has the default retention. A run for an earlier
// time is not, because somebody has asked for it and it is outdated from the start.
func isUsualRun(b *state.Batch) bool {
	s := &b.Template.Spec
	asked := s.RetentionAsked || s.Retention != task.MaxRetention // earlier log versions lack the field
	return b.InputOf != "" && b.Finished() && b.CatchUpAt.IsZero() && !asked
}

// isNextRunOf reports whether next, which may be nil, will make a run an older one. A schedule whose run fills the room
// would otherwise block itself.
func isNextRunOf(run, next *state.Batch) bool {
	return next != nil && next.Timing != nil && next.Timing.Name == run.Name && next.Template.Owner == run.Template.Owner
}

// isFailedUploadOf reports whether next, which may be nil, repeats the request for an incomplete batch and replaces it.
func isFailedUploadOf(b, next *state.Batch) bool {
	t := b.Template
	return next != nil && b.Uploading() && t.Key != "" && t.Key == next.Template.Key && t.Owner == next.Template.Owner
}

func memoryOf(b *state.Batch) amount { return amount{bytes: state.MemoryOf(b)} }

func recordsOf(b *state.Batch) amount { return amount{int64(b.Records.Count), b.Records.Bytes} }

// comingRecords returns the least that the unfinished items of a batch will add.
func comingRecords(b *state.Batch) amount {
	n := int64(b.Items - len(b.Ends))
	if n == 0 {
		return amount{}
	}
	return amount{n, n * state.Size(&task.Task{Spec: b.Template.Spec.Wiped()})}
}

// RefuseBatch returns an error if there is no room for a new batch. The input of a schedule stands for its next run.
func RefuseBatch(sn *state.Snapshot, b *state.Batch, l Limits) error {
	if b.Bytes() > state.MaxOwnBatchBytes {
		return state.ErrBatchTooLarge
	}
	if fitsBesidesAll(sn, b, l) {
		return nil
	}
	p, owner, records := batchPoolsOf(sn, l, b), b.Template.Owner, comingRecords(b)
	deletable := "finished batches"
	if of := sn.Batch(b.RetryOf); of != nil {
		// A batch that fills the room must not block its own retry. ItemsOverflow still bounds the memory.
		for _, repeated := range sn.RetryChain(of) {
			p.items.add(repeated.Template.Owner, amount{}.minus(recordsOf(repeated)))
		}
		deletable = "finished batches, other than the one to retry,"
	}
	switch {
	case !p.batches.allows(owner, memoryOf(b)):
		return noRoom("the cluster has no room for another batch, because %s has used its share with %d MiB of batches. "+
			"Delete %s with `ecsctl batch rm`. To need less room, choose a shorter --retention",
			access.OwnerText(owner), p.batches.held[owner].bytes>>20, deletable)
	case l.ItemsMove || b.Items == 0:
	case !records.within(p.items.limit):
		return &task.Error{Code: task.CodeNoStore, Message: tooManyItems(b, records, p.items.limit)}
	case !p.items.allows(owner, records):
		return noRoom("the cluster has no room for the results of %d more items, because it has no object store and the batches of %s "+
			"have %d items already. Delete %s with `ecsctl batch rm`, or ask an admin to run "+
			"`ecsctl cluster set object_store=URL` or to raise the setting max_finished, which is %d. "+
			"To need less room, choose a shorter --retention",
			b.Items, access.OwnerText(owner), p.items.held[owner].count, deletable, l.MaxFinished)
	}
	return nil
}

// tooManyItems explains why a batch would not even fit into an empty cluster.
func tooManyItems(b *state.Batch, records, limit amount) string {
	most := min(limit.count, limit.bytes/(records.bytes/records.count))
	return fmt.Sprintf("without an object store, the cluster can keep the results of only %d such items, and this batch has %d. "+
		"Submit fewer items, or ask an admin to run `ecsctl cluster set object_store=URL` or to raise the setting max_finished",
		most, b.Items)
}

// fitsBesidesAll reports whether a batch fits even if spare runs count. It looks only at the unfinished batches.
func fitsBesidesAll(sn *state.Snapshot, b *state.Batch, l Limits) bool {
	if sn.BatchMemory()+state.MemoryOf(b) > batchMemory {
		return false
	}
	if l.ItemsMove || b.Items == 0 {
		return true
	}
	items := recordPool(sn, state.Item, l.MaxFinished)
	total := items.total().plus(comingRecords(b))
	for open := range sn.OpenBatches() {
		total = total.plus(comingRecords(open))
	}
	return total.within(items.limit)
}

// ItemsOverflow reports whether an owner's batches must start no further items in a cluster without an object store.
// How large their records are is known only after the items have run. The margin leaves room for spare runs.
func ItemsOverflow(sn *state.Snapshot, owner string, most int) bool {
	limit := state.RecordBytes(max(most, leastForBursts))
	limit += limit / 4
	if sn.Counts().FinishedBytes <= limit {
		return false
	}
	items := recordPool(sn, state.Item, most)
	items.limit = amount{count: math.MaxInt64, bytes: limit}
	return !items.allows(owner, amount{})
}

// SurplusRuns returns older runs of schedules that must go. After they have gone, a further call may find more.
func SurplusRuns(sn *state.Snapshot, l Limits) []*state.Batch {
	// Older runs get only half of the memory, because each new run looks at all batches.
	forRuns := int64(batchMemory / 2)
	if sn.LogVersion() < state.LogVersionPromises { // the state itself displaces batches then
		forRuns = batchMemory
	}
	items := recordPool(sn, state.Item, l.MaxFinished)
	if sn.BatchMemory() <= forRuns && (l.ItemsMove || items.total().within(items.limit)) {
		return nil
	}
	p := batchPoolsOf(sn, l, nil)
	old := surplusRuns(p.spareRuns, min(p.batches.spareLimit().bytes, forRuns), state.MemoryOf)
	for _, measure := range dimensions {
		if len(old) == 0 && !l.ItemsMove {
			old = surplusRuns(p.spareRuns, measure(p.items.spareLimit()), func(b *state.Batch) int64 { return measure(recordsOf(b)) })
		}
	}
	return old
}

// surplusRuns returns the runs that must go so that the rest fits into a limit. It takes them from the owners who have
// most, and from their schedules that have most, so that a schedule for every minute does not displace one for every night.
func surplusRuns(runs []*state.Batch, limit int64, sizeOf func(*state.Batch) int64) (old []*state.Batch) {
	excess := -limit
	for _, b := range runs {
		excess += sizeOf(b)
	}
	if excess <= 0 {
		return nil
	}
	// sortByDepth orders the runs by how much their group has up to and including them.
	sortByDepth := func(groupOf func(*state.Batch) [2]string) {
		sums, depth := make(map[[2]string]int64), make(map[*state.Batch]int64, len(runs))
		for _, b := range runs {
			sums[groupOf(b)] += sizeOf(b)
			depth[b] = sums[groupOf(b)]
		}
		slices.SortStableFunc(runs, func(a, b *state.Batch) int { return cmp.Compare(depth[a], depth[b]) })
	}
	slices.SortFunc(runs, func(a, b *state.Batch) int { return cmp.Compare(b.Template.Seq, a.Template.Seq) })
	sortByDepth(func(b *state.Batch) [2]string { return [2]string{b.Template.Owner, b.Name} })
	sortByDepth(func(b *state.Batch) [2]string { return [2]string{b.Template.Owner} })
	for _, b := range slices.Backward(runs) {
		if size := sizeOf(b); size > 0 && excess > 0 {
			old, excess = append(old, b), excess-size
		}
	}
	return old
}
