package control

import (
	"context"
	"errors"
	"time"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"

	"github.com/oklog/ulid/v2"
)

// aliveWithin is how recently a node must have answered to count as alive when it is
// added or removed.
const aliveWithin = 3 * time.Second

// Join adds the calling control node to Raft's configuration, without a vote.
func (p *peerServer) Join(ctx context.Context, req *ecsv1.JoinRequest) (*ecsv1.JoinAnswer, error) {
	// Nodes of other clusters are answered too, with an error that says what to do.
	if err := p.requireControl(ctx); err != nil {
		return nil, err
	}
	peer, err := p.s.cfg.Peer(ctx)
	if err != nil {
		return nil, err
	}
	err = p.s.admit(ctx, peer.ID, req)
	past := p.s.replica.IncarnationID()
	answer := &ecsv1.JoinAnswer{Cluster: past.Cluster, Recovery: past.Recovery}
	if refusal, err := asRefusal(err); err != nil {
		return nil, err
	} else if refusal != nil {
		answer.Refusal = wire.FromError(refusal)
		_, answer.LeaderAddr = p.s.leaderAddr()
	}
	return answer, nil
}

// asRefusal separates errors for the caller from internal errors.
func asRefusal(err error) (*task.Error, error) {
	var refusal *task.Error
	switch {
	case err == nil:
		return nil, nil
	case errors.Is(err, replica.ErrNotLeader):
		return errNoLeader, nil
	case errors.Is(err, replica.ErrUnknown):
		return errUnknown, nil
	case errors.As(err, &refusal):
		return refusal, nil
	}
	return nil, err
}

// admit adds a control node without a vote, or updates its address. It can be repeated.
func (s *Server) admit(ctx context.Context, id string, req *ecsv1.JoinRequest) error {
	if _, leading, _ := s.replica.Leadership(); !leading {
		return errNoLeader
	}
	if err := s.mayJoin(id, req); err != nil {
		return err
	}
	return s.replica.Reconfigure(ctx, func(t *replica.Turn) error { return s.addControl(t, id, req) })
}

// mayJoin refuses nodes that do not belong to this cluster, or no longer do.
func (s *Server) mayJoin(id string, req *ecsv1.JoinRequest) error {
	sn := s.store.Snapshot()
	switch {
	case id == s.cfg.ID:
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

// addControl changes the configuration for admit. Switching to newer rules also needs the
// Turn, so the required rules can't change in the meantime.
func (s *Server) addControl(t *replica.Turn, id string, req *ecsv1.JoinRequest) error {
	if err := s.checkRules(id, req); err != nil {
		return err
	}
	named := false
	for _, v := range s.replica.Voters() {
		if v.ID != id {
			continue
		}
		named = true
		heard, known := s.replica.Contact(id)
		answers := known && heard.Heard < aliveWithin
		switch {
		case answers && v.Addr != req.GetRaftAddr():
			return membershipError("another node with the id %s is alive at %s: each node needs its own certificate and data directory", id, v.Addr)
		case answers && req.GetEmpty():
			return membershipError("node %s, with its data, answered %s ago: is another process using the same id?", id, heard.Heard.Round(time.Millisecond))
		case !req.GetEmpty() && v.Addr == req.GetRaftAddr():
			return nil
		case req.GetEmpty() && v.Voter:
			// The node has lost the entries that it acknowledged, so its old vote must
			// not count: it is removed and then added again.
			s.cfg.Log.Warn("a voter returns without its data", "member", id)
			if err := t.Remove(id); err != nil {
				return err
			}
		}
	}
	if !named && !req.GetEmpty() {
		// The node was removed while it was unreachable, so it does not know. A node gets
		// state only after it was added to the configuration, so its own configuration
		// can't be newer than this one.
		return membershipError("node %s was removed from the cluster: remove the directory raft in its data directory and start it again", id)
	}
	if err := t.Add(id, req.GetRaftAddr()); err != nil {
		return err
	}
	s.cfg.Log.Info("control node admitted", "member", id, "addr", req.GetRaftAddr(), "empty", req.GetEmpty())
	return nil
}

// nameCluster gives a new cluster its identity. It also switches to the newest rules that
// the founders support, because a new cluster has no earlier version to return to.
func (s *Server) nameCluster(ctx context.Context) error {
	if s.store.Snapshot().Cluster() != "" {
		return nil
	}
	if err := s.command(ctx, state.Found{Cluster: ulid.Make().String()}, "set the cluster's identity"); err != nil {
		return err
	}
	if err := s.finalize(ctx); err != nil && ctx.Err() == nil {
		s.cfg.Log.Info("the cluster starts with the rules of the first release", "err", err)
	}
	return nil
}

// keepVoters manages which control nodes have a vote while this node leads.
func (s *Server) keepVoters(ctx context.Context) error {
	s.replica.KeepVoters(ctx, func() map[string]replica.Candidate {
		known := make(map[string]replica.Candidate)
		for id, m := range s.known.note(s.members.Snapshot()) {
			known[id] = replica.Candidate{Zone: m.Zone, Leaving: m.Draining}
		}
		known[s.cfg.ID] = replica.Candidate{Zone: s.cfg.Zone, Leaving: s.draining.Load()}
		return known
	})
	return ctx.Err()
}
