package place

import (
	"maps"
	"time"

	"ecs/internal/task"
)

// A node is in doubt after a failed start that has taken slowStart or more, for as long again, but at most longestDoubt.
const slowStart, longestDoubt = 5 * time.Second, time.Minute

// doubts bridges the time until a task whose start has hung starts elsewhere, which sets its node aside. The node has just
// become empty, so it would otherwise be filled at once with tasks that hang as long. The times are the ends of the doubts.
type doubts map[task.Work]map[task.NodeID]time.Time

func imageOf(t *task.Task) task.Work { return task.Work{Owner: t.Owner, Image: t.Spec.PinnedImage()} }

// note takes the doubts from the failed attempts of a task.
func (all doubts) note(d detour, now time.Time) {
	for _, a := range d.failed {
		took := a.EndedAt.Sub(a.PlacedAt)
		if end := a.EndedAt.Add(min(took, longestDoubt)); took >= slowStart && !a.Outcome.LikelyMistake() && end.After(now) {
			work := imageOf(d.task)
			if all[work] == nil {
				all[work] = make(map[task.NodeID]time.Time)
			}
			all[work][a.Node] = end
		}
	}
}

// expire drops the doubts that have ended, and those from a clock that was ahead.
func (all doubts) expire(now time.Time) {
	maps.DeleteFunc(all, func(_ task.Work, nodes map[task.NodeID]time.Time) bool {
		maps.DeleteFunc(nodes, func(_ task.NodeID, end time.Time) bool { return !end.After(now) || end.Sub(now) > longestDoubt })
		return len(nodes) == 0
	})
}
