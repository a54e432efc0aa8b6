package simulation

import (
	"context"

	"ecs/internal/gossip/gossiptest"
	"ecs/proto/api"
)

// Describe returns the cluster as this node sees it, with the node's health.
func (n *Control) Describe() api.Cluster {
	info := n.server.Health.Info()
	info.Health = n.server.Health.Health()
	return info
}

// Join does what `ecsctl join` does with the address of another control node.
func (n *Control) Join(ctx context.Context, other *Control) error {
	return n.server.Membership.JoinCluster(ctx, []string{gossiptest.Addr(other.Name(), gossipPort)}, func(string) {})
}
