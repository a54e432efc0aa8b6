package place

import (
	"ecs/control/state"
	"ecs/internal/task"
)

// FitsWithout reports whether a node could take t if the running tasks had ended for which ends is true.
// It may read all running tasks.
func FitsWithout(sn *state.Snapshot, t *task.Task, ends func(*task.Task) bool) bool {
	for n := range sn.Nodes() {
		if !n.AcceptsTasks() || permanentObstacle(n, t) != "" {
			continue
		}
		later := *n
		for other := range sn.On(n.ID) {
			if ends(other) {
				later.Reserved = later.Reserved.Plus(-1, n.Reserves(other.Spec.Resources))
				later.Attempts--
			}
		}
		if hasRoom(&later, t.Spec.Resources) {
			return true
		}
	}
	return false
}

// AllowedWithout is like FitsWithout, but for the ceilings of t's owner.
func AllowedWithout(sn *state.Snapshot, t *task.Task, ends func(*task.Task) bool) bool {
	c, held := sn.CeilingsOf(t.Owner), sn.WaitingOf(t.Owner).Held
	allowed := func() bool { return state.Reached(c, held, t.Spec.Resources) == "" }
	for other := range sn.Live() {
		if allowed() {
			break
		}
		if other.Owner == t.Owner && ends(other) {
			held = held.Plus(-1, state.HeldBy(other.Spec.Resources))
		}
	}
	return allowed()
}
