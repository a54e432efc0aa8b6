package control

import (
	"ecs/control/state"
	"ecs/internal/task"
)

// checkOptions refuses options that the rules in use don't have: a control node of an
// earlier version would drop them, and its state would differ from that of others. It removes
// the terminal's size, which the caller also sends when it attaches, and the announcement of a
// reader.
func checkOptions(s *task.Spec, rules uint32) error {
	switch {
	case rules < state.RulesFilesTar && s.Pull != "":
		return state.ErrRulesPending("pull")
	case rules < state.RulesFilesTar && s.FilesTarSize > 0:
		return state.ErrRulesPending("files_tar")
	case rules < state.RulesLabels && len(s.Placement.Constraints) > 0:
		return state.ErrRulesPending("placement.constraints")
	case rules < state.RulesLabels && s.Isolation != "":
		return state.ErrRulesPending("isolation")
	case rules >= 5:
		return nil
	}
	s.TTYSize, s.AwaitReader = task.TTYSize{}, false
	switch {
	case s.Timeouts.Grace != 0:
		return state.ErrRulesPending("timeouts.grace")
	case s.StopSignal != "":
		return state.ErrRulesPending("stop_signal")
	case s.Resources.Shm != 0:
		return state.ErrRulesPending("resources.shm")
	case s.Resources.Disk != 0:
		return state.ErrRulesPending("resources.disk")
	case len(s.Ulimits) > 0:
		return state.ErrRulesPending("ulimits")
	case s.Priority != 0:
		return state.ErrRulesPending("priority")
	case s.AwaitFiles:
		return state.ErrRulesPending("await_files")
	}
	return nil
}
