package membership

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"ecs/internal/wait"
)

// JoinCluster makes this node a control node of the cluster of the nodes at the given
// gossip addresses. It returns once the node has received the log. It fails if the node
// belongs to another cluster.
func (n *Node) JoinCluster(ctx context.Context, addrs []string, say func(string)) error {
	n.cfg.Audit.Note(ctx, "join requested on this machine", slog.Any("addrs", addrs))
	if n.cfg.Raft.HasState() {
		return n.alreadyMember(ctx, addrs, say)
	}
	say("looking for the cluster")
	if err := n.cfg.Gossip.Join(ctx, addrs); err != nil {
		return err
	}
	say(fmt.Sprintf("found %d nodes; asking the leader", len(n.cfg.Gossip.Snapshot())))
	last := ""
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for !n.Joined() {
		if err := n.refused.Load(); err != nil && (*err).Error() != last {
			last = (*err).Error()
			say(last)
		}
		if err := wait.Signal(ctx, tick.C); err != nil {
			return err
		}
	}
	say("the node is up to date; it gets a vote automatically when one is needed")
	return nil
}

// alreadyMember handles a request to join on a node that is a member already. It succeeds
// if one of the addresses belongs to the same cluster. It contacts unknown addresses only if it has no
// leader, because the other control nodes may then have moved there.
func (n *Node) alreadyMember(ctx context.Context, addrs []string, say func(string)) error {
	for _, m := range n.cfg.Gossip.Snapshot() {
		if slices.Contains(addrs, m.GossipAddr) {
			say("this node is a member already")
			return nil
		}
	}
	if leader, _ := n.cfg.Raft.Leader(); leader == "" {
		if err := n.cfg.Gossip.Join(ctx, addrs); err != nil {
			return err
		}
		say(fmt.Sprintf("this node sees %d control nodes now, and a majority of them elects a leader",
			len(n.cfg.Gossip.Controls())))
		return nil
	}
	return fmt.Errorf("this node already belongs to a cluster (%s), which has no member at %s: "+
		"have it leave that cluster first (ecsctl leave), or empty its data directory", n.cfg.Peers.Snapshot().Cluster(), strings.Join(addrs, ", "))
}

// Joined reports whether this node is in Raft's configuration and has a leader.
func (n *Node) Joined() bool {
	id, _ := n.cfg.Raft.Leader()
	return id != "" && n.inConfiguration() && n.cfg.Peers.Snapshot().Cluster() != ""
}

// Controls returns the number of control nodes in the cluster, with and without a vote. It
// is 0 if this node is in no cluster.
func (n *Node) Controls() int { return len(n.cfg.Raft.Voters()) }

// Standing describes this node's role in the cluster, for people.
func (n *Node) Standing() string {
	id, _ := n.cfg.Raft.Leader()
	switch {
	case !n.cfg.Raft.HasState():
		return "not in a cluster yet: waiting for other nodes, or for ecsctl join"
	case !n.inConfiguration():
		return "not in the cluster's configuration at the moment"
	case id == n.cfg.Self.ID:
		return "the leader"
	}
	for _, v := range n.cfg.Raft.Voters() {
		if v.ID == n.cfg.Self.ID && v.Voter {
			return "a voter, leader " + id
		}
	}
	return "a control node without a vote, leader " + id
}
