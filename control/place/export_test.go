package place

import (
	"maps"
	"slices"

	"ecs/control/state"
)

// Again returns a new planner that remembers only which tasks were passed over, and the downloads.
func (p *Planner) Again(sn *state.Snapshot, h Hints) *Planner {
	next := NewPlanner(sn, h)
	next.kept, next.passes.direct = slices.Clone(p.kept), p.passes.direct
	for id, n := range p.passes.of {
		next.passes.of[id] = new(*n)
	}
	next.downloads.crossings = maps.Clone(p.downloads.crossings)
	clear(next.downloads.nodes)
	for _, d := range p.downloads.all {
		next.downloads.add(d)
	}
	next.downloads.crowding = maps.Clone(p.downloads.crowding)
	next.reviewKept()
	return next
}

// Kept is the number of nodes that are kept free for a task.
func (p *Planner) Kept() int { return len(p.kept) }

// Place decides on at most max pending tasks with a new planner.
func Place(sn *state.Snapshot, h Hints, max int) []state.Decision {
	return NewPlanner(sn, h).Place(max)
}
