package dispatch

import (
	"context"
	"fmt"
	"maps"

	"ecs/control/state"
)

// describe commits what has changed about an agent that has resumed its registration, such as its labels
// after a restart. While the rules in use don't allow that, it leaves it to a later call.
func (s *session) describe(ctx context.Context) error {
	sn, now := s.cfg.Snapshot(), s.description
	if now == nil || sn.LogVersion() < state.LogVersionLabels {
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
