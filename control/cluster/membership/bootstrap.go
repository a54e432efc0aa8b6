package membership

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"ecs/internal/gossip"
	"ecs/internal/wait"
)

// formCluster forms a new cluster of the given servers (addresses by ID). Each of them
// starts Raft with the same sorted configuration, which Raft allows, so that none has to
// be first.
func (n *Node) formCluster(servers map[string]string) error {
	if err := n.cfg.Raft.Bootstrap(servers); err != nil {
		return fmt.Errorf("bootstrap with %d control nodes: %w", len(servers), err)
	}
	n.cfg.Gossip.Update(func(m *gossip.Member) { m.Bootstrapped, m.Founders = true, hashOf(servers) })
	n.cfg.Log.Info("cluster formed", "voters", servers)
	return nil
}

// foundersWait is how long the founders of a cluster wait for each other. A node that
// starts later joins.
const foundersWait = time.Minute

// endFounding ends the time in which other nodes may form the same cluster: when all
// founders have done so, or after foundersWait. After that, a founder that has lost its
// disk must not form the cluster again.
func (n *Node) endFounding(members []gossip.Member) {
	self := n.cfg.Gossip.Self()
	if self.Founders == 0 {
		return
	}
	bootstrapped := 0
	for _, m := range members {
		if m.Role == roleControl && m.Bootstrapped {
			bootstrapped++
		}
	}
	if bootstrapped >= self.Expect || time.Since(n.started) > foundersWait {
		n.cfg.Gossip.Update(func(m *gossip.Member) { m.Founders = 0 })
	}
}

// founders returns the control nodes (addresses by ID) that may form a cluster. Their number must
// be exactly what each of them expects. None may belong to a cluster already, unless that is the
// cluster that these same nodes are forming.
func founders(members []gossip.Member, expect int) (map[string]string, bool) {
	servers := make(map[string]string, expect)
	var forming []uint64
	for _, m := range members {
		if m.Role != roleControl || m.Expect == 0 && !m.Bootstrapped {
			continue // it waits until it can join
		}
		if m.Expect != expect || m.Bootstrapped && m.Founders == 0 {
			return nil, false
		}
		if m.Bootstrapped {
			forming = append(forming, m.Founders)
		}
		servers[m.ID] = m.RaftAddr
	}
	if expect == 0 || len(servers) != expect {
		return nil, false
	}
	same := !slices.ContainsFunc(forming, func(h uint64) bool { return h != hashOf(servers) })
	return servers, same
}

// hashOf returns a hash of a set of founders. It is never 0.
func hashOf(servers map[string]string) uint64 {
	h := fnv.New64a()
	for _, id := range slices.Sorted(maps.Keys(servers)) {
		fmt.Fprintf(h, "%s=%s\n", id, servers[id])
	}
	return max(h.Sum64(), 1)
}

// FoundCluster forms a new cluster with this node as its only member, however many
// founders it expected. It returns once the node is the leader and there is an admin key.
// If the node already belongs to a cluster, it only waits for a leader.
func (n *Node) FoundCluster(ctx context.Context, say func(string)) error {
	if err := wait.Signal(ctx, n.cfg.Raft.Ready()); err != nil {
		return err
	}
	if err := n.cfg.Raft.Damage(); err != nil {
		return fmt.Errorf("this control node belongs to a cluster, but %w (runbook: The data of a control node is damaged)", err)
	}
	if !n.cfg.Raft.HasState() {
		if established(n.cfg.Gossip.Controls()) {
			return errors.New("the members that gossip shows already have a cluster: join it with `ecsctl join`")
		}
		n.cfg.Audit.Note(ctx, "new cluster requested on this machine")
		say("forming the cluster")
		n.cfg.Gossip.Update(func(m *gossip.Member) { m.Expect = 1 })
	}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for !n.Joined() || n.createsKey && n.cfg.Peers.Snapshot().KeyCount() == 0 {
		if wait.Signal(ctx, tick.C) != nil {
			return fmt.Errorf("the cluster has no leader yet; the log of the control node has the reason: %w", ctx.Err())
		}
	}
	return nil
}
