package intake

import (
	"ecs/control/state"
	"ecs/internal/task"
)

// SetuidWorks reports whether a task can have AllowSetuid in this cluster. If only its protocol has asked
// for that, a task without sudo is better than a refusal that the caller can do nothing about.
func SetuidWorks(sn *state.Snapshot, s *task.Spec, owner string) bool {
	probe := task.Task{Spec: task.Spec{AllowSetuid: true, Isolation: s.Isolation}}
	probe.Spec = state.Isolated(probe.Spec, sn.CeilingsOf(owner))
	if !s.HasSetuidCaps() || sn.FitTask(&probe) != nil {
		return false
	}
	needed, hasNodes := probe.Features(), false
	for n := range sn.Nodes() {
		if state.OpenTo(n, owner) {
			if n.Lacks(needed) == 0 {
				return true
			}
			hasNodes = true
		}
	}
	return !hasNodes && probe.Spec.Isolation == "" // a new node will have it, but gVisor lacks it by default
}
