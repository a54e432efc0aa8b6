package simulation

import (
	"path/filepath"

	"ecs/proto/api"
)

// RaftDir returns the directory with the node's log and snapshots; see Options.Disk.
func (n *Control) RaftDir() string { return filepath.Join(n.dir, "raft") }

// Damage returns the damage because of which a node that is not Up has stopped, or nil.
func (n *Control) Damage() error { return n.damage }

// Comparison returns the last comparison that the node knows. It is empty if there was none.
func (n *Control) Comparison() api.Comparison {
	if last := n.server.Health.Info().Comparison; last != nil {
		return *last
	}
	return api.Comparison{}
}

// Warnings returns the warnings of the node's health check.
func (n *Control) Warnings() []string { return n.server.Health.Health().Warnings }
