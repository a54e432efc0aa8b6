package scheduler

import (
	"cmp"
	"context"
	"math"
	"slices"

	"ecs/control/state"
	"ecs/internal/task"
)

// DefaultMaxFinished is how many finished tasks a cluster keeps by default.
const DefaultMaxFinished = 100_000

// finishedBytes is the average size that finished tasks may have. If they are larger, the cluster
// keeps fewer of them. Usual tasks are smaller.
const finishedBytes = (1 << 30) / DefaultMaxFinished

// limitRecords removes records of finished items, or of the other finished tasks, if there are more than
// most. It reports whether one command was not enough.
func (s *Scheduler) limitRecords(ctx context.Context, items bool, most int) (more bool, err error) {
	sn := s.state.Snapshot()
	owners := slices.DeleteFunc(slices.Collect(sn.Records()), func(r state.Records) bool { return r.Items != items })
	old := surplus(sn, owners, int64(most), func(r state.Records) int64 { return int64(r.Count) })
	if large := surplus(sn, owners, min(int64(most), math.MaxInt64/finishedBytes)*finishedBytes, func(r state.Records) int64 { return r.Bytes }); len(large) > 0 {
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
func surplus(sn *state.Snapshot, owners []state.Records, limit int64, measure func(state.Records) int64) (old []task.ID) {
	excess := -limit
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
		beyond := measure(r) - limit/int64(len(owners))
		for t := range sn.Oldest(r) {
			size := measure(state.Records{Count: 1, Bytes: state.Size(t)})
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
