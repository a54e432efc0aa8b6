package check

import "slices"

// StartFault begins the kinds of faults that only a start meets. They may have no effect, because their agent can still be set
// aside after an earlier one.
const StartFault = "half-broken: an agent "

// failedStarts are the outcomes of a task whose program has not started although its node has answered.
var failedStarts = []string{"image_not_found", "image_denied", "image_unavailable", "image_invalid", "pull_timed_out", "start_failed"}

// starts checks S25: while one healthy node has room, no task ends without its program having started. Every kind of task has
// an agent without a fault at all times, so a task may end so only if the faults have followed it through all of its agents.
//
// The exception is a task that may not run twice, and whose agent cannot know that it has not started.
func (r *report) starts(h *History) {
	records := firstFinals(h)
	for _, l := range h.Lives {
		if t := records[l.Task]; l.Attempt <= len(t.Attempts) && t.Attempts[l.Attempt-1].PassedOn {
			r.add("S25", "task %s: attempt %d was passed on as never started, but its program has run", l.Task, l.Attempt)
		}
	}
	for _, t := range records {
		if !slices.Contains(failedStarts, t.Outcome) && !(t.Outcome == interrupted && t.Unstarted) {
			continue
		}
		for _, node := range h.Tasks[t.Key].Agents {
			if !troubled(h, node, h.when(t.Submitted), h.when(t.Finished)) {
				r.add("S25", "task %s ended as %s without a start, although %s was healthy: %+v", t.ID, t.Outcome, node, t.Attempts)
				break
			}
		}
	}
}
