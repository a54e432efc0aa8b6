package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	roleControl = string(pki.RoleControl)
	roleAgent   = string(pki.RoleAgent)
)

const (
	// joinRetry is how often a node that is not in Raft's configuration asks to join.
	joinRetry = time.Second
	// callTimeout limits one call to another control node.
	callTimeout = 10 * time.Second
	// checkInterval is how often a member checks whether it still is one.
	checkInterval = 5 * time.Second
)

// ErrStale stops a node whose cluster was recovered without it, so that it can't return
// with its present data.
var ErrStale = errors.New("the cluster was recovered without this node, so its data is outdated: " +
	"remove the directory raft in its data directory and start it again (runbook: Lost majority)")

// ErrApart stops a node if two control nodes were recovered separately, each to a cluster
// of its own.
var ErrApart = errors.New("the cluster was recovered twice, on this node and on another one, which are now separate clusters: " +
	"choose one, remove the directory raft in the data directory of the other node and start that again (runbook: Lost majority)")

// errClaim is logged when another control node was recovered although this one belongs to
// a majority.
var errClaim = errors.New("another control node was recovered to a separate cluster, although this one belongs to a majority: " +
	"choose one, remove the directory raft in the data directory of the other node and start that again (runbook: Lost majority)")

// recentStart is how long after its start a node counts as just started.
const recentStart = 30 * time.Second

// belong makes this node a member of a cluster and keeps it one. A node without state
// forms a new cluster together with other new nodes, or asks the leader of an existing
// one to admit it. A node with state asks again if Raft's configuration does not have it
// at its present address.
func (s *Server) belong(ctx context.Context) error {
	select {
	case <-s.replica.Ready():
	case <-ctx.Done():
		return ctx.Err()
	}
	old := s.replica.HasState()
	if err := s.joinOrForm(ctx); err != nil {
		return err
	}
	s.members.Update(func(m *gossip.Member) { m.Bootstrapped = true })
	return s.stayMember(ctx, old)
}

// joinOrForm returns once this node has state or was admitted to a cluster.
func (s *Server) joinOrForm(ctx context.Context) error {
	for !s.replica.HasState() {
		changed := s.members.Changed()
		members := s.members.Snapshot()
		if servers, ok := founders(members, s.members.Self().Expect); ok {
			if err := s.formCluster(servers); err != nil {
				return err
			}
			continue
		}
		if established(members) {
			past, err := s.askToJoin(ctx, true)
			if err == nil {
				if err := s.replica.Admit(past); err != nil {
					return err
				}
				s.cfg.Log.Info("joined the cluster, without a vote at first")
				return nil
			}
			s.logRefusal(err)
		}
		if err := s.pause(ctx, joinRetry, changed); err != nil {
			return err
		}
	}
	return nil
}

// established reports whether any of the members belongs to a cluster that is not just
// being formed.
func established(members []gossip.Member) bool {
	for _, m := range members {
		if m.Role == roleControl && m.Bootstrapped && m.Founders == 0 {
			return true
		}
	}
	return false
}

// stayMember asks to be admitted again whenever Raft's configuration does not have this
// node at its address, or this node has no leader although a cluster exists.
//
// old says that this node started with existing data.
func (s *Server) stayMember(ctx context.Context, old bool) error {
	logged := make(map[string]bool) // recoveries
	for {
		changed, elected := s.members.Changed(), s.replica.LeaderChanged()
		s.announceRecovery()
		members := s.members.Snapshot()
		s.endFounding(members)
		if old {
			if err := s.compareRecoveries(members, s.hasLeader(), logged); err != nil {
				return err
			}
		}
		if !s.draining.Load() && !s.inConfiguration() && established(members) {
			if _, err := s.askToJoin(ctx, false); err != nil {
				s.logRefusal(err)
			}
			elected = nil // requesting to join also wakes these
			changed = nil
		}
		if err := s.pause(ctx, checkInterval, changed, elected); err != nil {
			return err
		}
	}
}

// announceRecovery publishes in gossip which recovery this node's state belongs to.
func (s *Server) announceRecovery() {
	sn := s.store.Snapshot()
	s.members.Update(func(m *gossip.Member) {
		if sn.Incarnation() >= m.Incarnation {
			m.Incarnation, m.Recovery = sn.Incarnation(), sn.Recovery()
		}
	})
}

// hasLeader reports whether this node belongs to a majority, as far as it knows.
func (s *Server) hasLeader() bool {
	id, _ := s.replica.Leader()
	return id != "" || s.replica.LastContact() <= checkInterval
}

// compareRecoveries stops this node if the cluster was recovered without it. Gossip alone
// is no proof of that, so a node that belongs to a majority continues, unless it has just
// started with old data. If two nodes were recovered separately, the one that started
// later stops. If both were running before, because of a network partition or a mistake,
// only an operator can decide, and both log that.
func (s *Server) compareRecoveries(members []gossip.Member, led bool, logged map[string]bool) error {
	sn := s.store.Snapshot()
	for _, m := range members {
		switch {
		case m.Role != roleControl || m.ID == s.cfg.ID || m.Incarnation < sn.Incarnation():
		case m.Incarnation > sn.Incarnation():
			if !led || time.Since(s.started) < recentStart {
				return ErrStale
			}
			if !logged[m.Recovery] {
				logged[m.Recovery] = true
				s.cfg.Log.Error("the cluster has split", "with", m.ID, "err", errClaim)
			}
		case m.Recovery == "" || m.Recovery == sn.Recovery() || logged[m.Recovery]:
		case time.Since(s.started) < recentStart:
			return ErrApart
		default:
			logged[m.Recovery] = true
			s.cfg.Log.Error("the cluster has split", "with", m.ID, "err", ErrApart)
		}
	}
	return nil
}

// inConfiguration reports whether Raft's configuration has this node at its address, as
// far as this node knows: a removed node is not notified.
func (s *Server) inConfiguration() bool {
	if id, _ := s.replica.Leader(); id == "" && s.replica.LastContact() > checkInterval {
		return false
	}
	for _, v := range s.replica.Voters() {
		if v.ID == s.cfg.ID {
			return v.Addr == s.cfg.RaftAdvertise
		}
	}
	return false
}

// logRefusal logs why this node was not admitted: as an error if the leader refused, and
// for debugging if no leader was reached.
func (s *Server) logRefusal(err error) {
	var refusal *task.Error
	last := s.joining.Load()
	if last != nil && (*last).Error() == err.Error() {
		return // already logged
	}
	if errors.As(err, &refusal) && refusal.Code != task.CodeNoLeader {
		s.cfg.Log.Error("the cluster refuses to admit this node", "err", err)
	} else {
		s.cfg.Log.Debug("not admitted yet", "err", err)
	}
	s.joining.Store(&err)
}

// pause waits until one of the channels closes, but at most for d.
func (s *Server) pause(ctx context.Context, d time.Duration, wake ...<-chan struct{}) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	var first, second <-chan struct{}
	if len(wake) > 0 {
		first = wake[0]
	}
	if len(wake) > 1 {
		second = wake[1]
	}
	select {
	case <-timer.C:
	case <-first:
	case <-second:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// askToJoin asks the known control nodes until the leader has admitted this node. It
// returns the lineage of the leader's state.
func (s *Server) askToJoin(ctx context.Context, empty bool) (past state.IncarnationID, err error) {
	sn := s.store.Snapshot()
	req := &ecsv1.JoinRequest{RaftAddr: s.cfg.RaftAdvertise, Empty: empty, Cluster: sn.Cluster(), Incarnation: sn.Incarnation(), Recovery: sn.Recovery(),
		Rules: version.Log, Version: s.cfg.Version}
	last := error(errNoLeader)
	asked := make(map[string]bool)
	var addrs []string
	if _, addr := s.leaderAddr(); addr != "" && !empty {
		addrs = append(addrs, addr)
	}
	for _, m := range s.members.Snapshot() {
		if m.Role == roleControl && m.Bootstrapped && m.ID != s.cfg.ID {
			addrs = append(addrs, m.RPCAddr)
		}
	}
	for len(addrs) > 0 {
		addr := addrs[0]
		addrs = addrs[1:]
		if addr == "" || asked[addr] || addr == s.cfg.RPCAdvertise {
			continue
		}
		asked[addr] = true
		answer, err := s.requestJoin(ctx, addr, req)
		if err != nil {
			last = err
			continue
		}
		refusal := wire.ToError(answer.GetRefusal())
		if refusal == nil {
			return state.IncarnationID{Cluster: answer.GetCluster(), Recovery: answer.GetRecovery()}, nil
		}
		last = refusal
		if refusal.Code != task.CodeNoLeader {
			return past, refusal
		}
		addrs = append([]string{answer.GetLeaderAddr()}, addrs...)
	}
	return past, last
}

func (s *Server) requestJoin(ctx context.Context, addr string, req *ecsv1.JoinRequest) (*ecsv1.JoinAnswer, error) {
	conn, err := s.peers.to(addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := s.peerClient(conn).Join(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("ask %s to admit this node: %w", addr, err)
	}
	return answer, nil
}
