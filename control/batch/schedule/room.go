package schedule

import (
	"fmt"

	"ecs/control/state"
)

const (
	// maxRuns is how many runs of one owner's schedules may be unfinished. Further runs wait, so that half of the
	// owner's unfinished batches remain for its other work.
	maxRuns = 512
	// maxOverlapping is how many of them one schedule may have, so that one whose runs hang does not hold up the others.
	maxOverlapping = 100
)

// room says which further runs an owner may start now.
type room struct {
	runs       int
	bytes      int64                     // the memory that they may take
	unfinished map[string][]*state.Batch // the runs of the owner's schedules and their retries, by name
}

func roomOf(sn *state.Snapshot, owner string) *room {
	r := &room{runs: maxRuns, unfinished: make(map[string][]*state.Batch)}
	var own, all int64
	for b := range sn.OpenBatches() {
		if all += b.Bytes(); b.Template.Owner != owner {
			continue
		}
		own += b.Bytes()
		if !b.Unscheduled {
			r.unfinished[b.Name] = append(r.unfinished[b.Name], b)
		}
		if b.InputOf != "" {
			r.runs--
		}
	}
	r.bytes = min(state.MaxOwnBatchBytes-own, state.MaxBatchBytes-all)
	// An owner's runs take at most half as much as is free, so that many busy owners still leave room for a quiet one.
	r.runs = min(r.runs, int(state.MaxBatchBytes-all)/state.MinBatchBytes/2-(maxRuns-r.runs))
	return r
}

// whySkip returns why a due run of the schedule must not start at all, or "".
func (r *room) whySkip(s *state.Schedule) string {
	switch unfinished := r.unfinished[s.Name]; {
	case len(unfinished) == 0:
		return s.WhySkip(false, nil)
	case len(unfinished) >= maxOverlapping:
		return fmt.Sprintf("%d earlier batches had not finished", maxOverlapping)
	default:
		return s.WhySkip(false, unfinished[len(unfinished)-1])
	}
}

// take counts a run with that input. It returns false if the run has to wait.
func (r *room) take(input *state.Batch) bool {
	if r.runs <= 0 || r.bytes < input.Bytes() {
		return false
	}
	r.runs, r.bytes = r.runs-1, r.bytes-input.Bytes()
	return true
}
