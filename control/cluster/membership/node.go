// Package membership decides which nodes belong to the cluster. Node forms or joins a cluster,
// and notices if the cluster was recovered without this node. Departure stops this node or makes
// it leave. Roster is the leader's side: it admits and removes other nodes. Takeover keeps a
// recovered cluster from taking the nodes of one that still works.
//
// # After a recovery
//
// A cluster that was recovered from one survivor, or restored from a snapshot, is a new incarnation. It refuses the
// nodes, registrations and join tokens of the earlier one. A copy for a drill has an identity and keys of its own
// instead.
//
// An unfinished task might still be running, even if the recovered state shows it as waiting. So the leader waits for
// the task's lease (at least 10 s), and 2 s more, before it places the task. An at_most_once task counts as lost
// instead.
//
// Sandboxes outlive a recovery (control/state/reclaim.go). The state adopts a sandbox's attempt that a registering
// agent names, even an unknown attempt, if the node is open to the owner. Adoption starts nothing and sends no secrets,
// so runs cannot overlap. Until then, and for at most its lease, no timeout ends the sandbox. Its image may be newer
// than the state says, so the next save takes all files from the node unless the layers match.
package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"ecs/control/peer"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/telemetry"
	"ecs/internal/version"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const roleControl = string(pki.RoleControl)

// Config is what a control node needs to take part in a cluster. Only Audit may be nil.
type Config struct {
	Self      gossip.Member // this node's ID, zone, version and addresses
	Raft      *replica.Node
	Gossip    *gossip.Members
	Peers     *peer.Client
	Directory *peer.Directory
	DrainFor  time.Duration // how long a stopping node accepts requests after its health check fails
	Log       *slog.Logger
	Audit     *telemetry.Audit
}

const (
	// joinRetry is how often a node that is not in Raft's configuration asks to join.
	joinRetry = time.Second
	// checkInterval is how often a member checks whether it still is one.
	checkInterval = 5 * time.Second
)

// Node brings this control node into a cluster and keeps it there.
type Node struct {
	cfg        Config
	departure  *Departure
	createsKey bool
	started    time.Time
	refused    atomic.Pointer[error] // why this node was last refused admission
}

// NewNode returns a Node. createsKey says whether this control node creates the first admin
// key of a new cluster, so that FoundCluster has to wait for that key.
func NewNode(cfg Config, departure *Departure, createsKey bool) *Node {
	return &Node{cfg: cfg, departure: departure, createsKey: createsKey, started: time.Now()}
}

// Run makes this node a member of a cluster and keeps it one. A node without state
// forms a new cluster together with other new nodes, or asks the leader of an existing
// one to admit it. A node with state asks again if Raft's configuration does not have it
// at its present address.
func (n *Node) Run(ctx context.Context) error {
	if err := wait.Signal(ctx, n.cfg.Raft.Ready()); err != nil {
		return err
	}
	if err := n.joinOrForm(ctx); err != nil {
		return err
	}
	n.cfg.Gossip.Update(func(m *gossip.Member) { m.Bootstrapped = true })
	return n.stayMember(ctx)
}

// joinOrForm returns once this node has state or was admitted to a cluster.
func (n *Node) joinOrForm(ctx context.Context) error {
	for !n.cfg.Raft.HasState() {
		changed := n.cfg.Gossip.ControlsChanged()
		members := n.cfg.Gossip.Controls()
		if servers, ok := founders(members, n.cfg.Gossip.Self().Expect); ok && n.cfg.Raft.Damage() == nil {
			if err := n.formCluster(servers); err != nil {
				return err
			}
			continue
		}
		if established(members) {
			incarnation, err := n.askToJoin(ctx, true)
			if err == nil {
				if err := n.cfg.Raft.Admit(incarnation); err != nil {
					return err
				}
				n.cfg.Log.Info("joined the cluster, without a vote at first")
				return nil
			}
			n.logRefusal(err)
		}
		if err := wait.Either(ctx, joinRetry, changed, nil); err != nil {
			return err
		}
	}
	return nil
}

// established reports whether any of the members belongs to a cluster that is not just
// being formed.
func established(members []gossip.Member) bool {
	return slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Role == roleControl && m.Bootstrapped && m.Founders == 0 })
}

// stayMember asks to be admitted again whenever Raft's configuration does not have this
// node at its address, or this node has no leader although a cluster exists.
func (n *Node) stayMember(ctx context.Context) error {
	logged := make(map[string]bool) // the IDs of other recoveries that have already been logged
	for {
		changed, elected := n.cfg.Gossip.ControlsChanged(), n.cfg.Raft.LeaderChanged()
		n.announceRecovery()
		members := n.cfg.Gossip.Controls()
		n.endFounding(members)
		if !n.cfg.Raft.Provisional() {
			if err := n.compareRecoveries(members, logged); err != nil {
				return err
			}
		}
		if !n.departure.Draining() && !n.inConfiguration() && established(members) {
			if err := n.rejoin(ctx); err != nil {
				n.logRefusal(err)
			}
			changed, elected = nil, nil // the join request itself closes these channels, so the loop would retry at once
		}
		if err := wait.Either(ctx, checkInterval, changed, elected); err != nil {
			return err
		}
	}
}

// rejoin brings this node, which has state, into Raft's configuration at its present address.
func (n *Node) rejoin(ctx context.Context) error {
	if n.cfg.Peers.Leads() {
		return n.cfg.Raft.Reconfigure(ctx, func(t *replica.Turn) error {
			return t.Move(n.cfg.Self.ID, n.cfg.Self.RaftAddr)
		})
	}
	_, err := n.askToJoin(ctx, false)
	return err
}

// announceRecovery publishes in gossip which recovery this node's state belongs to. A provisional
// node does not, because nodes of earlier releases would believe it and exit.
func (n *Node) announceRecovery() {
	if n.cfg.Raft.Provisional() {
		return
	}
	sn := n.cfg.Peers.Snapshot()
	n.cfg.Gossip.Update(func(m *gossip.Member) {
		if sn.Incarnation() >= m.Incarnation {
			m.Incarnation, m.Recovery = sn.Incarnation(), sn.Recovery()
		}
	})
}

// inConfiguration reports whether Raft's configuration has this node at its address, as
// far as this node knows: a removed node is not notified.
func (n *Node) inConfiguration() bool {
	if id, _ := n.cfg.Raft.Leader(); id == "" && n.cfg.Raft.LastContact() > checkInterval {
		return false
	}
	for _, v := range n.cfg.Raft.Voters() {
		if v.ID == n.cfg.Self.ID {
			return v.Addr == n.cfg.Self.RaftAddr
		}
	}
	return false
}

// logRefusal logs why this node was not admitted: as an error if the leader refused, and
// for debugging if no leader was reached.
func (n *Node) logRefusal(err error) {
	var refusal *task.Error
	last := n.refused.Load()
	if last != nil && (*last).Error() == err.Error() {
		return // already logged
	}
	if errors.As(err, &refusal) && refusal.Code != task.CodeNoLeader {
		n.cfg.Log.Error("the cluster refuses to admit this node", "err", err)
	} else {
		n.cfg.Log.Debug("not admitted yet", "err", err)
	}
	n.refused.Store(&err)
}

// askToJoin asks the known control nodes until the leader has admitted this node. It
// returns the incarnation of the leader's state.
func (n *Node) askToJoin(ctx context.Context, empty bool) (incarnation state.IncarnationID, err error) {
	sn := n.cfg.Peers.Snapshot()
	req := &ecsv1.JoinRequest{RaftAddr: n.cfg.Self.RaftAddr, Empty: empty, Cluster: sn.Cluster(), Incarnation: sn.Incarnation(), Recovery: sn.Recovery(),
		Rules: version.Log, Version: n.cfg.Self.Version}
	last := error(peer.ErrNoLeader)
	asked := make(map[string]bool)
	var addrs []string
	if _, addr := n.cfg.Directory.Leader(); addr != "" && !empty {
		addrs = append(addrs, addr)
	}
	for _, m := range n.cfg.Gossip.Controls() {
		if m.Bootstrapped && m.ID != n.cfg.Self.ID {
			addrs = append(addrs, m.RPCAddr)
		}
	}
	for len(addrs) > 0 {
		addr := addrs[0]
		addrs = addrs[1:]
		if addr == "" || asked[addr] || addr == n.cfg.Self.RPCAddr {
			continue
		}
		asked[addr] = true
		answer, err := requestJoin(ctx, n.cfg.Peers, addr, req)
		if err != nil {
			last = err
			continue
		}
		refusal := wire.ToError(answer.GetRefusal())
		if refusal == nil {
			return state.IncarnationID{Cluster: answer.GetCluster(), Recovery: answer.GetRecovery()}, nil
		}
		if ours := n.cfg.Raft.IncarnationID(); !empty && answer.GetCluster() == ours.Cluster && answer.GetRecovery() != ours.Recovery {
			continue // it may be a drill; compareRecoveries decides about other incarnations
		}
		last = refusal
		if refusal.Code != task.CodeNoLeader {
			return incarnation, refusal
		}
		addrs = append([]string{answer.GetLeaderAddr()}, addrs...)
	}
	return incarnation, last
}

func requestJoin(ctx context.Context, peers *peer.Client, addr string, req *ecsv1.JoinRequest) (*ecsv1.JoinAnswer, error) {
	client, err := peers.Dial(addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout)
	defer cancel()
	answer, err := client.Join(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("ask %s to admit this node: %w", addr, err)
	}
	return answer, nil
}
