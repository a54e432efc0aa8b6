package dispatch

import (
	"context"
	"time"
)

const (
	// holdHello is how long a Hello waits for the end of an election. Agents of all releases wait twice as long
	// for the answer. This node may be the one that is cut off, so the agent must get to try the others.
	holdHello = 750 * time.Millisecond
	// doubtLeaderAfter is how long a leader must have been silent to have missed one of Raft's heartbeats.
	doubtLeaderAfter = 300 * time.Millisecond
)

// Election says what this node knows about the leader; see replica.Node.
type Election interface {
	Leadership() (term uint64, leading bool, changed <-chan struct{})
	LeaderChanged() <-chan struct{}
	LastContact() time.Duration
}

// awaitElection returns when there is a leader to which an agent can be sent, when this node serves
// sessions itself, or after holdHello.
//
// All agents lose their leader at the same moment. If they were sent away at once, thousands would ask again
// and again, and take the CPU from the nodes that have to elect the next one.
func (s *Server) awaitElection(ctx context.Context) {
	if s.cfg.Election == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, holdHello)
	defer cancel()
	doubted := s.cfg.Election.LastContact() > doubtLeaderAfter
	for {
		elected := s.cfg.Election.LeaderChanged()
		s.mu.Lock()
		serves, turned := s.mu.leadership != nil, s.mu.changed
		s.mu.Unlock()
		_, leading, _ := s.cfg.Election.Leadership()
		if id, _ := s.cfg.LeaderAddr(); leading && serves || !leading && id != "" && !doubted {
			return
		}
		select {
		case <-elected:
			doubted = false
		case <-turned:
		case <-ctx.Done():
			return
		}
	}
}
