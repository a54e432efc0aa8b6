package task

// MinGVisorMemory is the lowest memory limit of a task in gVisor, which needs some of it.
const MinGVisorMemory = 64 << 20

// InGVisor returns the spec of an accepted task, changed to run in gVisor. Nobody can ask for more resources for such a
// task, so it gets those that gVisor needs.
func (s Spec) InGVisor() Spec {
	if s.Isolation == IsolationGVisor {
		return s
	}
	s.Isolation = IsolationGVisor
	r := &s.Resources
	r.Memory = max(r.Memory, MinGVisorMemory)
	if r.PidsReservation > 0 {
		r.PidsReservation = idleGVisorPids
	}
	if r.PidsReservation >= r.Pids {
		r.PidsReservation = 0 // which means the whole limit
	}
	return s
}
