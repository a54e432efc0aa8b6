package control

import (
	"ecs/control/state"
	"ecs/internal/task"
)

// checkOptions refuses options that the rules in use don't have: a control node of an
// earlier version would drop them, and its state would differ from that of others. It removes
// the terminal's size, which the caller also sends when it attaches, and the announcement of a
// reader.
func checkOptions(s *task.Spec, logVersion uint32) error {
	switch {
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
