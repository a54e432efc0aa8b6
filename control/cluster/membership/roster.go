package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/oklog/ulid/v2"

	"ecs/control/peer"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// Upgrades is what the Roster needs to know about log versions; see upgrade.Upgrader.
type Upgrades interface {
	CheckJoin(id string, req *ecsv1.JoinRequest) error
	Begin(ctx context.Context) error
}

// Sessions are the leader's sessions with agents; see dispatch.Server.
type Sessions interface {
	AskToLeave(ctx context.Context, node task.NodeID) bool
}

// Roster admits, drains and removes nodes, and decides which control nodes have a vote.
// RequestLeave and Drain work on every node, and the other methods only on the leader.
type Roster struct {
	cfg       Config
	departure *Departure // this node's Departure, because the leader can be asked to leave too
	upgrades  Upgrades
	sessions  Sessions
}

// NewRoster returns a Roster.
func NewRoster(cfg Config, departure *Departure, upgrades Upgrades, sessions Sessions) *Roster {
	return &Roster{cfg: cfg, departure: departure, upgrades: upgrades, sessions: sessions}
}

func membershipError(format string, args ...any) error {
	return &task.Error{Code: task.CodeMembership, Message: fmt.Sprintf(format, args...)}
}

// Admit adds a control node without a vote, or updates its address. It can be repeated.
func (r *Roster) Admit(ctx context.Context, id string, req *ecsv1.JoinRequest) error {
	if !r.cfg.Peers.Leads() {
		return peer.ErrNoLeader
	}
	if err := r.mayJoin(id, req); err != nil {
		return err
	}
	return r.cfg.Raft.Reconfigure(ctx, func(t *replica.Turn) error { return r.addControl(t, id, req) })
}

// mayJoin refuses nodes that do not belong to this cluster, or no longer do.
func (r *Roster) mayJoin(id string, req *ecsv1.JoinRequest) error {
	sn := r.cfg.Peers.Snapshot()
	switch {
	case id == r.cfg.Self.ID:
		return membershipError("the id %s is that of the leader: each node needs its own certificate", id)
	case req.GetCluster() != "" && sn.Cluster() != "" && req.GetCluster() != sn.Cluster():
		return membershipError("node %s belongs to another cluster, %s: empty its data directory before it joins this one", id, req.GetCluster())
	case !req.GetEmpty() && req.GetIncarnation() != sn.Incarnation():
		return &task.Error{Code: task.CodeMembership, Message: ErrStale.Error()}
	case !req.GetEmpty() && req.GetRecovery() != sn.Recovery():
		return &task.Error{Code: task.CodeMembership, Message: ErrApart.Error()}
	}
	return nil
}

// addControl changes Raft's configuration for Admit. A switch to a newer log version must also hold the replica.Turn, so the version that a
// new node must support can't change in the meantime.
func (r *Roster) addControl(t *replica.Turn, id string, req *ecsv1.JoinRequest) error {
	if err := r.upgrades.CheckJoin(id, req); err != nil {
		return err
	}
	listed := false
	for _, v := range r.cfg.Raft.Voters() {
		if v.ID != id {
			continue
		}
		listed = true
		heard, known := r.cfg.Raft.Contact(id)
		answers := known && heard.Heard < peer.AliveWithin
		switch {
		case answers && heard.Addr != req.GetRaftAddr():
			return membershipError("another node with the id %s is alive at %s: "+
				"each node needs its own certificate and data directory", id, heard.Addr)
		case answers && req.GetEmpty():
			return membershipError("node %s, with its data, responded %s ago: is another process using the same id?", id, heard.Heard.Round(time.Millisecond))
		case !req.GetEmpty() && v.Addr == req.GetRaftAddr():
			return nil
		case !req.GetEmpty():
			r.cfg.Log.Info("a control node has a new address", "member", id, "addr", req.GetRaftAddr())
			return t.Move(id, req.GetRaftAddr())
		case v.Voter:
			// The node has lost the entries that it acknowledged, so its old vote must
			// not count: it is removed and then added again.
			r.cfg.Log.Warn("a voter returns without its data", "member", id)
			if err := t.Remove(id); err != nil {
				return err
			}
		}
	}
	if !listed && !req.GetEmpty() {
		// The node was removed while it was unreachable, so it does not know. A node gets
		// state only after it was added to the configuration, so its own configuration
		// can't be newer than this one.
		return membershipError("node %s was removed from the cluster: remove the directory raft in its data directory and start it again", id)
	}
	if err := t.Add(id, req.GetRaftAddr()); err != nil {
		return err
	}
	r.cfg.Log.Info("control node admitted", "member", id, "addr", req.GetRaftAddr(), "empty", req.GetEmpty())
	return nil
}

// NameCluster gives a new cluster its identity. It also switches to the newest log version
// that the founders support, because a new cluster has no earlier version to return to.
func (r *Roster) NameCluster(ctx context.Context) error {
	if r.cfg.Peers.Snapshot().Cluster() != "" {
		return nil
	}
	// The identity comes last, because it tells later leaders that nothing is left to do.
	if err := r.upgrades.Begin(ctx); err != nil && ctx.Err() == nil {
		r.cfg.Log.Info("the cluster starts with the log version of release 1.0.0", "err", err)
	}
	_, err := r.cfg.Peers.Propose(ctx, state.Found{Cluster: ulid.Make().String()}, "set the cluster's identity")
	return err
}

// KeepVoters manages which control nodes have a vote while this node leads.
func (r *Roster) KeepVoters(ctx context.Context) error {
	r.cfg.Raft.KeepVoters(ctx, func() map[string]replica.Candidate {
		known := make(map[string]replica.Candidate)
		for id, m := range r.cfg.Directory.Controls() {
			known[id] = replica.Candidate{Zone: m.Zone, Leaving: m.Draining}
		}
		known[r.cfg.Self.ID] = replica.Candidate{Zone: r.cfg.Self.Zone, Leaving: r.departure.Draining()}
		return known
	})
	return ctx.Err()
}
