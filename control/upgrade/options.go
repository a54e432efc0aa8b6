package upgrade

import (
	"ecs/control/state"
	"ecs/internal/task"
)

// CheckOptions refuses the options of a task that the log version in use does not have. A control
// node of an earlier release would drop them, and its state would then differ from that of the others.
// TTYSize, AwaitReader and PidsReservation are cleared instead, because the task works without them.
func CheckOptions(s *task.Spec, logVersion uint32) error {
	if logVersion < state.LogVersionReservations {
		s.Resources.PidsReservation = 0
	}
	switch {
	case logVersion < state.LogVersionReservations && s.Resources.MemoryReservation != 0:
		return state.ErrLogVersionPending("resources.memory_reservation")
	case logVersion < state.LogVersionObjectStore && s.MaxOutputs != 0:
		return state.ErrLogVersionPending("max_outputs")
	case logVersion < state.LogVersionExec && s.Idle:
		return state.ErrLogVersionPending("idle")
	case logVersion < state.LogVersionExec && s.Exec:
		return state.ErrLogVersionPending("exec")
	case logVersion < state.LogVersionFilesTar && s.Pull != "":
		return state.ErrLogVersionPending("pull")
	case logVersion < state.LogVersionFilesTar && s.FilesTarSize > 0:
		return state.ErrLogVersionPending("files_tar")
	case logVersion < state.LogVersionLabels && len(s.Placement.Constraints) > 0:
		return state.ErrLogVersionPending("placement.constraints")
	case logVersion < state.LogVersionLabels && s.Isolation != "":
		return state.ErrLogVersionPending("isolation")
	case logVersion >= 5:
		return nil
	}
	s.TTYSize, s.AwaitReader = task.TTYSize{}, false
	switch {
	case s.Timeouts.Grace != 0:
		return state.ErrLogVersionPending("timeouts.grace")
	case s.StopSignal != "":
		return state.ErrLogVersionPending("stop_signal")
	case s.Resources.Shm != 0:
		return state.ErrLogVersionPending("resources.shm")
	case s.Resources.Disk != 0:
		return state.ErrLogVersionPending("resources.disk")
	case len(s.Ulimits) > 0:
		return state.ErrLogVersionPending("ulimits")
	case s.Priority != 0:
		return state.ErrLogVersionPending("priority")
	case s.AwaitFiles:
		return state.ErrLogVersionPending("await_files")
	}
	return nil
}
