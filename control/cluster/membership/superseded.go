package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// chooseOne ends the messages about two incarnations of one cluster. No node can know which of
// them has the data that the operator wants.
const chooseOne = "If the other cluster is only a drill, stop it, keep this node's data, and use `ecsctl cluster restore --copy` for drills. " +
	"If it is to replace this one, move the directory raft out of this node's data directory and start the node again (runbook: Lost majority)"

// ErrStale stops a node whose cluster was recovered without it.
var ErrStale = errors.New("the cluster was recovered without this node. " + chooseOne)

// ErrApart stops a node if two control nodes were recovered separately, each to a cluster
// of its own.
var ErrApart = errors.New("the cluster was recovered twice, on this node and on another one, which are now separate clusters. " + chooseOne)

// Yields reports whether a node has ended with err in favour of another incarnation of its
// cluster. Starting it again is useless until an operator has acted.
func Yields(err error) bool {
	return errors.Is(err, ErrStale) || errors.Is(err, ErrApart) || errors.Is(err, ErrStillRuns)
}

const (
	// settleWithin is the time in which a majority elects a leader, and in which a leader
	// notices that its agents are gone.
	settleWithin = 15 * time.Second
	// recentStart is how long after its start a node counts as just started.
	recentStart = time.Minute
)

// successor returns a control node that claims to have replaced the incarnation of sn.
func successor(members []gossip.Member, sn *state.Snapshot) (gossip.Member, bool) {
	for _, m := range members {
		apart := m.Incarnation == sn.Incarnation() && m.Recovery != "" && m.Recovery != sn.Recovery()
		if m.Role == roleControl && (m.Incarnation > sn.Incarnation() || apart) {
			return m, true
		}
	}
	return gossip.Member{}, false
}

// compareRecoveries stops this node if the cluster was recovered without it. Another node's claim of a recovery is not enough: the cluster
// that this node belongs to must also have stopped working. If both clusters work, only an operator can decide.
func (n *Node) compareRecoveries(members []gossip.Member, logged map[string]bool) error {
	sn := n.cfg.Peers.Snapshot()
	m, claimed := successor(members, sn)
	if !claimed || m.Recovery == n.cfg.Raft.IncarnationID().Recovery {
		return nil
	}
	err := ErrStale
	if m.Incarnation == sn.Incarnation() {
		err = ErrApart
	}
	// Lost nodes that return together have a majority, but their agents have gone to the successor.
	present, lost := countAgents(sn)
	deserted := time.Since(n.started) < recentStart && n.cfg.Peers.CaughtUp() && present == 0 && lost > 0
	if deserted || n.cfg.Raft.LastContact() > settleWithin && !n.seesMajority(members) {
		return err
	}
	if !logged[m.Recovery] {
		logged[m.Recovery] = true
		n.cfg.Log.Error("the cluster has split", "with", m.ID, "addr", m.RPCAddr, "err", err)
	}
	return nil
}

// seesMajority reports whether gossip shows most voters, and shows them in this node's incarnation.
func (n *Node) seesMajority(members []gossip.Member) bool {
	recovery, lead := n.cfg.Raft.IncarnationID().Recovery, 0
	for _, v := range n.cfg.Raft.Voters() {
		switch {
		case !v.Voter:
		case slices.ContainsFunc(members, func(m gossip.Member) bool { return m.ID == v.ID && m.Bootstrapped && m.Recovery == recovery }):
			lead++
		default:
			lead--
		}
	}
	return lead > 0
}

func countAgents(sn *state.Snapshot) (present, lost int) {
	for agent := range sn.Nodes() {
		if agent.Status == task.Lost {
			lost++
		} else if agent.Status != task.Left {
			present++
		}
	}
	return present, lost
}

// Undisputed waits until this new leader has no sign that another incarnation is the real cluster, and then runs the callback. It is for
// work with effects outside the cluster, such as deleting objects.
func (n *Node) Undisputed(ctx context.Context, work func(context.Context) error) error {
	for began := time.Now(); ; {
		sn := n.cfg.Peers.Snapshot()
		_, claimed := successor(n.cfg.Gossip.Controls(), sn)
		present, _ := countAgents(sn)
		if !n.cfg.Raft.Provisional() && (!claimed || present > 0 && time.Since(began) > settleWithin) {
			return work(ctx)
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}
