package dispatch

import (
	"context"
	"fmt"
	"maps"

	"ecs/control/state"
	"ecs/internal/task"
)

// describe commits what has changed about an agent that has resumed its registration, such as its labels
// after a restart. While the rules in use don't allow that, it leaves it to a later call.
func (s *session) describe(ctx context.Context) error {
	sn, now := s.cfg.Snapshot(), s.description
	if now == nil || sn.Rules() < state.RulesLabels {
		return nil
	}
	s.description = nil
	if n := sn.Node(s.node); n == nil || maps.Equal(n.Attributes, now.Attributes) && n.Version == now.Version && n.Engine == now.Engine {
		return nil
	}
	if _, err := s.cfg.Log.Propose(ctx, state.SetNode{Node: s.node, Epoch: s.epoch, Description: now}); err != nil {
		return fmt.Errorf("update the description of node %s: %w", s.node, err)
	}
	return nil
}

// lacking returns what a task needs and an agent of these rules would ignore, or "". Another one may
// run it.
func lacking(s *task.Spec, rules uint32) string {
	switch {
	case rules < state.RulesFilesTar && s.Pull != "":
		return "follow a task's pull policy (pull)"
	case rules < state.RulesFilesTar && s.FilesTarSize > 0:
		return "unpack this tar of files (files_tar)"
	case rules < state.RulesLabels && s.Isolation != "":
		return "run a task in gVisor (isolation)"
	case rules >= 5:
		return ""
	case s.AwaitFiles:
		return "receive files for a task (await_files)"
	case s.Resources.Disk > 0:
		return "limit what a task writes (resources.disk)"
	}
	return ""
}
