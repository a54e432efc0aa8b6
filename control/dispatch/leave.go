package dispatch

import (
	"context"
	"fmt"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// AskToLeave asks an agent to leave the cluster. It returns false if the agent has no
// session on this node.
func (s *Server) AskToLeave(ctx context.Context, node task.NodeID) bool {
	t := s.acquire()
	if t == nil {
		return false
	}
	defer t.active.Done()
	t.mu.Lock()
	session := t.mu.sessions[node]
	t.mu.Unlock()
	if session == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, endWithin)
	defer cancel()
	return session.send(ctx, &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Leave{Leave: &ecsv1.Leave{}}}) == nil
}

// leave ends the lease of an agent that has ended all its attempts.
func (s *session) leave(ctx context.Context) error {
	s.lead.expire(s.node)
	out, err := s.cfg.Log.Propose(ctx, state.LoseNode{Node: s.node, Epoch: s.epoch, Left: true, Lease: task.MaxLease})
	if err != nil {
		return fmt.Errorf("record that node %s leaves: %w", s.node, err)
	}
	if out.Err == nil {
		s.cfg.Logger.Info("agent left", "node", s.node, "epoch", s.epoch, "term", s.lead.term)
	}
	return context.Canceled
}
