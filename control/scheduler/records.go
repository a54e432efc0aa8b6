package scheduler

import (
	"cmp"
	"context"
	"slices"

	"ecs/control/state"
	"ecs/internal/task"
)

// DefaultMaxFinished is how many finished tasks a cluster keeps by default.
const DefaultMaxFinished = 100_000

// records are the records of finished tasks that share one limit.
type records struct {
	sn     *state.Snapshot
	owners []state.Records
	most   int
	spared bool // see spareBatches
}

// recordsOf returns the records of finished items, or those of the other finished tasks.
func recordsOf(sn *state.Snapshot, items bool, most int) *records {
	return &records{sn: sn, most: most, owners: slices.DeleteFunc(slices.Collect(sn.Records()), func(r state.Records) bool { return r.Items != items })}
}

// spareBatches leaves out the items whose batches exist. The others get the rest of the limit, and at least a tenth of it.
func (rs *records) spareBatches() {
	byOwner, rest := make(map[string]*state.Records), rs.most
	for i := range rs.owners {
		byOwner[rs.owners[i].Owner] = &rs.owners[i]
	}
	for b := range rs.sn.Batches() {
		if r := byOwner[b.Template.Owner]; r != nil {
			r.Count, r.Bytes, rest = r.Count-b.Records.Count, r.Bytes-b.Records.Bytes, rest-b.Records.Weight()
		}
	}
	rs.most, rs.spared = max(rest, rs.most/10), true
}

// limitRecords removes records if there are too many. It reports whether one command was not enough.
func (s *Scheduler) limitRecords(ctx context.Context, rs *records) (more bool, err error) {
	old := rs.surplus(int64(rs.most), func(r state.Records) int64 { return int64(r.Count) })
	if large := rs.surplus(state.RecordBytes(rs.most), func(r state.Records) int64 { return r.Bytes }); len(large) > 0 {
		old, more = large, len(old) > 0
	}
	if len(old) == 0 {
		return false, nil
	}
	_, err = s.state.Propose(ctx, state.Forget{Tasks: old, Early: true}, "remove the oldest records of the owners who have the most")
	return more || len(old) == maxReaped, err
}

// surplus returns up to maxReaped tasks whose records must go so that all fit into a limit. They are the
// oldest of the owners who have the most. No owner with an equal share of the limit, or less, loses any.
// measure returns the size of records in the unit of the limit.
func (rs *records) surplus(limit int64, measure func(state.Records) int64) (old []task.ID) {
	owners, excess := rs.owners, -limit
	for _, r := range owners {
		excess += measure(r)
	}
	if excess <= 0 {
		return nil
	}
	slices.SortStableFunc(owners, func(a, b state.Records) int { return cmp.Compare(measure(b), measure(a)) })
	// The largest owners share equally what the others leave.
	for last := len(owners) - 1; measure(owners[last]) <= limit/int64(len(owners)); last-- {
		limit, owners = limit-measure(owners[last]), owners[:last]
	}
	for _, r := range owners {
		share := limit / int64(len(owners))
		beyond := measure(r) - share
		forRuns := share / 2 // the newest runs of schedules stay as long as they fit into this
		for t := range rs.sn.Oldest(r) {
			if rs.spared && rs.sn.Batch(t.Batch) != nil {
				continue
			}
			size := measure(state.Records{Count: 1, Bytes: state.Size(t)})
			if size <= forRuns && rs.sn.IsNewestRun(rs.sn.Batch(t.Batch)) {
				forRuns -= size
				continue
			}
			old, beyond, excess = append(old, t.ID), beyond-size, excess-size
			if excess <= 0 || len(old) == maxReaped {
				return old
			}
			if beyond <= 0 {
				break
			}
		}
	}
	return old
}
