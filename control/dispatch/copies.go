package dispatch

import (
	"bytes"
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// An agent may report a copy of an output that no handover waits for any more: the order
// came from an earlier leader or from a handover that has ended, or another agent was
// faster. Such a copy is recorded if it is needed, and deleted otherwise.

// register makes this handover receive the answers about an output. It replaces an
// earlier handover of the same agent, which is about to end.
func (h *handover) register(p *outputMove) {
	h.open[p.attemptID] = p
	h.lead.mu.Lock()
	defer h.lead.mu.Unlock()
	h.lead.mu.handovers[p.attemptID] = h
}

// release is the inverse of register. It also ends the orders in progress.
func (h *handover) release(p *outputMove) {
	delete(h.open, p.attemptID)
	for node := range p.asked {
		if o := h.orders[orderKey{node, p.attemptID}]; o != nil {
			h.end(o)
		}
	}
	h.lead.mu.Lock()
	defer h.lead.mu.Unlock()
	h.unregisterLocked(p.attemptID)
}

// unregister releases all remaining outputs when the handover ends.
func (h *handover) unregister() {
	h.lead.mu.Lock()
	defer h.lead.mu.Unlock()
	for attempt := range h.open {
		h.unregisterLocked(attempt)
	}
}

func (h *handover) unregisterLocked(attempt task.AttemptID) {
	if h.lead.mu.handovers[attempt] == h {
		delete(h.lead.mu.handovers, attempt)
	}
}

// handleTaken passes an agent's answer to the handover that ordered the copy.
func (s *session) handleTaken(ctx context.Context, g *errgroup.Group, m *ecsv1.Taken) {
	attempt := wire.ToAttemptID(m.GetToken())
	if m.GetProblem() == "" && !s.ordered(attempt, m.GetProof()) {
		s.lead.dropCopy(s.node, attempt)
		return
	}
	s.lead.mu.Lock()
	h := s.lead.mu.handovers[attempt]
	if h != nil {
		h.answers[orderKey{s.node, attempt}] = m
	}
	s.lead.mu.Unlock()
	switch {
	case h != nil:
		wait.Notify(h.answerReady)
	case m.GetProblem() == "":
		g.Go(func() error { return s.settleCopy(ctx, attempt) })
	}
}

// ordered reports whether the agent was ordered to copy the output that it reports: its
// proof contains data that only the order has. Without this check an agent could claim
// any output, and the real copies would be deleted.
func (s *session) ordered(attempt task.AttemptID, proof []byte) bool {
	t := outputOf(s.cfg.Snapshot(), attempt)
	if t == nil {
		return false // the task was forgotten, so its output is not needed
	}
	if bytes.Equal(proof, wire.TakeProof(newOutputMove(t, "").take)) {
		return true
	}
	s.cfg.Logger.Warn("an agent reported a copy of output that it was not ordered to copy", "node", s.node, "task", attempt.Task, "attempt", attempt.Attempt)
	return false
}

// outputOf returns the result of task.Task.OutputOf for an attempt, or nil if the state does not have the attempt.
func outputOf(sn *state.Snapshot, attempt task.AttemptID) *task.Task {
	t := sn.Task(attempt.Task).OutputOf(attempt.Attempt)
	if t == nil || t.Attempt(attempt.Attempt) == nil || t.Attempt(attempt.Attempt).AttemptID(t.ID) != attempt {
		return nil
	}
	return t
}

// settleCopy decides about a copy that no handover waits for.
func (s *session) settleCopy(ctx context.Context, attempt task.AttemptID) error {
	var cmd state.MoveOutputs
	if m, missing := s.needed(attempt); missing {
		cmd.Moves = append(cmd.Moves, m)
	}
	// The command is proposed even without a move: once it is applied, all moves that
	// were proposed earlier are applied too, so that dropCopy sees the final holder.
	if _, err := s.cfg.Log.Propose(ctx, cmd); err != nil {
		return fmt.Errorf("decide about a copy of output on node %s: %w", s.node, err)
	}
	s.cfg.Logger.Info("decided about a copy of output that no handover waited for", "task", attempt.Task, "attempt", attempt.Attempt, "by", s.node, "needed", len(cmd.Moves) > 0)
	s.lead.dropCopy(s.node, attempt)
	return nil
}

// needed reports whether a copy of an output is needed, because its recorded holder
// accepts no tasks: that node may be leaving, or has left, with the only recorded copy.
// It also returns the move to record.
func (s *session) needed(attempt task.AttemptID) (state.MovedOutput, bool) {
	sn := s.cfg.Snapshot()
	t := outputOf(sn, attempt)
	if t == nil || t.Result.OutputAddr == "" {
		return state.MovedOutput{}, false
	}
	if holder := sn.Node(t.Result.Holder()); holder != nil && holder.AcceptsTasks() {
		return state.MovedOutput{}, false
	}
	return state.MovedOutput{Task: t.ID, Attempt: attempt.Attempt, From: t.Result.Holder(), FromAddr: t.Result.OutputAddr, To: s.node}, true
}

// dropCopy makes a connected agent delete its copy of an output, unless it is the
// recorded holder.
func (t *leadership) dropCopy(node task.NodeID, attempt task.AttemptID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.mu.sessions[node]; s != nil {
		s.copiesToDrop[attempt] = true
		wait.Notify(s.dropReady)
	}
}

// sendDrops sends the orders to delete copies. Only write calls it, so that later orders
// to copy the same output are executed after them. If a handover waits for the output,
// that decides instead.
func (s *session) sendDrops() error {
	s.lead.mu.Lock()
	// Read the snapshot after locking: it then contains every move on which a dropCopy
	// was based.
	sn := s.cfg.Snapshot()
	var drop []task.AttemptID
	for attempt := range s.copiesToDrop {
		t := sn.Task(attempt.Task).OutputOf(attempt.Attempt)
		holds := t != nil && t.Result.Holder() == s.node
		if !holds && s.lead.mu.handovers[attempt] == nil {
			drop = append(drop, attempt)
		}
	}
	clear(s.copiesToDrop)
	s.lead.mu.Unlock()
	for _, attempt := range drop {
		if err := s.stream.Send(s.message(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_CallOff{CallOff: &ecsv1.CallOff{Token: wire.FromAttemptID(attempt)}}})); err != nil {
			return err
		}
	}
	return nil
}

// trySend is send without waiting, for goroutines of other sessions. It returns false if
// the agent's queue is full.
func (s *session) trySend(m *ecsv1.ControlMessage) bool {
	select {
	case s.out <- s.message(m):
		return true
	default:
		return false
	}
}
