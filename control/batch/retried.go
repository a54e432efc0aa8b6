package batch

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"ecs/control/state"
	"ecs/internal/task"
)

// RetriesOf returns the retries of a batch, with their own retries, in the order of their submission.
func RetriesOf(sn *state.Snapshot, b *state.Batch) (retries []*state.Batch) {
	family := map[task.ID]bool{b.ID(): true}
	for _, other := range bySeq(sn) {
		if family[other.RetryOf] && other.Stored() {
			family[other.ID()], retries = true, append(retries, other)
		}
	}
	return retries
}

// Run is one run of an item: an index in the Ends of the batch that ran it.
type Run struct {
	Batch *state.Batch
	End   int
}

// Succeeded reports whether the item's program exited with 0.
func (r Run) Succeeded() bool { return r.Batch.Ends[r.End].Succeeded() }

// BestRuns returns, for each of some indexes in the Ends of b, the item's newest successful run, or else its newest
// one. retries is the result of RetriesOf, or empty. The errors are those of Items.Get and of ctx.
func (s *Service) BestRuns(ctx context.Context, b *state.Batch, ends []int, retries []*state.Batch) ([]Run, error) {
	runs, byIndex := make([]Run, len(ends)), make([]*Run, len(ends))
	for i, end := range ends {
		runs[i], byIndex[i] = Run{b, end}, &runs[i]
	}
	if len(retries) == 0 {
		return runs, nil
	}
	slices.SortFunc(byIndex, func(x, y *Run) int { return b.Ends[x.End].Index() - b.Ends[y.End].Index() })
	items, originals := s.Items(b), make([]int, len(ends))
	for i, run := range byIndex {
		item, err := items.Get(b.Ends[run.End].Index())
		if err != nil {
			return nil, err
		}
		originals[i] = item.Original
	}
	for _, retry := range retries {
		in := &originalFinder{items: s.Items(retry), count: retry.Items}
		for i, run := range byIndex {
			if !in.seek(originals[i]) {
				continue
			}
			if end, ended := retry.EndOf(in.index); ended && (retry.Ends[end].Succeeded() || !run.Succeeded()) {
				*run = Run{retry, end}
			}
		}
		if err := cmp.Or(in.err, ctx.Err()); err != nil {
			return nil, err
		}
	}
	return runs, nil
}

// originalFinder finds the items of a retry by Item.Original, in ascending order.
type originalFinder struct {
	items        *Items
	count, index int
	err          error
}

// seek advances index to the item with that Original, and reports whether there is one. It looks at
// near items first, because those are in the piece that is open already.
func (f *originalFinder) seek(original int) bool {
	reached := func(ahead int) bool { return f.index+ahead >= f.count || f.originalAt(f.index+ahead) >= original }
	ahead := 0
	for !reached(ahead) {
		ahead = 2*ahead + 1
	}
	f.index += sort.Search(ahead, reached)
	return f.index < f.count && f.originalAt(f.index) == original
}

func (f *originalFinder) originalAt(index int) int {
	item, err := f.items.Get(index)
	f.err = cmp.Or(f.err, err)
	return item.Original
}
