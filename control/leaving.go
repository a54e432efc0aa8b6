package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// removeWithin is how long a leaving node tries to get removed from Raft's
	// configuration.
	removeWithin = 30 * time.Second
	removeRetry  = 250 * time.Millisecond
)

func membershipError(format string, args ...any) error {
	return &task.Error{Code: task.CodeMembership, Message: fmt.Sprintf(format, args...)}
}

// ErrUnderWay means that the node is already leaving or stopping.
var ErrUnderWay = errors.New("the node is leaving or stopping already")

// errStopping means that the node stopped without having left.
var errStopping = errors.New("the node stopped before it could leave; it is still a member")

// Leave makes this node leave the cluster for good: its health check fails, it accepts
// requests for another DrainFor, transfers leadership, gives up its vote, finishes
// pending requests and leaves gossip. say is called with each step. Leave returns when
// Run does, or when the node stays after all.
//
// If the cluster would lose its majority, the request is refused and nothing happens. If
// that is so only after the node has drained, the node continues as before. With force
// the node leaves anyway.
func (s *Server) Leave(ctx context.Context, force bool, say func(string)) error {
	s.cfg.Audit.Note(ctx, "leave requested on this machine", slog.Bool("force", force))
	if err := s.mayLeave(ctx); err != nil && !force {
		return err
	} else if err != nil {
		say("leaving by force, although the cluster would refuse it: " + err.Error())
	}
	f, ok := s.goodbye.begin(force, say)
	if !ok {
		return ErrUnderWay
	}
	select {
	case <-f.cancelled:
		return f.err
	case <-s.goodbye.done:
		return s.goodbye.outcome()
	case <-ctx.Done():
		return ctx.Err() // the node still leaves
	}
}

// depart leaves the cluster for good, and reports whether this node must end. If the
// cluster turns out to need the node, it continues as before. The node accepts requests
// until it is removed from the cluster.
func (s *Server) depart(ctx context.Context, f *leaveRequest) (end bool) {
	f.say(fmt.Sprintf("the health check fails now; accepting requests for another %s", s.cfg.DrainFor))
	s.drain(ctx)
	err := s.leaveConfiguration(ctx, f)
	switch {
	case err == nil:
		s.goodbye.left = true
		f.say("finishing pending requests and leaving gossip")
		return true
	case ctx.Err() != nil: // the node stops because of another error
		return true
	case f.force:
		s.goodbye.err = err
		s.cfg.Log.Error("leaving, although the node is still in raft's configuration", "err", err)
		return true
	}
	s.setDraining(false)
	s.cfg.Log.Error("this node can't leave; it stays a member and continues", "err", err)
	s.goodbye.cancel(f, fmt.Errorf("the node stays a member and continues: %w", err))
	return false
}

// mayLeave asks the leader whether this node may leave.
func (s *Server) mayLeave(ctx context.Context) error {
	if !s.replica.Admitted() {
		return nil
	}
	if _, leading, _ := s.replica.Leadership(); leading {
		return s.checkRemovable(s.cfg.ID)
	}
	return s.askLeader(ctx, &ecsv1.LeaveRequest{Node: s.cfg.ID, Check: true})
}

func (s *Server) askLeader(ctx context.Context, req *ecsv1.LeaveRequest) error {
	client, err := s.leaderClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := client.Leave(ctx, req)
	if err != nil {
		return fmt.Errorf("ask the leader: %w", err)
	}
	if refusal := wire.ToError(answer.GetRefusal()); refusal != nil {
		return refusal
	}
	return nil
}

// checkRemovable returns an error if the cluster would lose its majority without a
// control node.
func (s *Server) checkRemovable(id string) error {
	voters, alive, successors := 0, 0, 0
	votes := false
	for _, v := range s.replica.Voters() {
		answers := s.isAlive(v.ID)
		switch {
		case v.ID == id:
			votes = v.Voter
		case v.Voter:
			voters++
			if answers {
				alive++
			}
		case answers && s.caughtUp(v.ID):
			successors++
		}
	}
	switch {
	case !votes:
		return nil
	case voters == 0 && successors == 0:
		return membershipError("it is the last voter, and no other control node has the complete log: without it the cluster ends. " +
			"Stop the daemon if you only want to pause it, or first have another control node join and catch up")
	case voters == 0:
		return nil // a successor gets the vote first
	case 2*alive <= voters:
		return membershipError("only %[2]d of the %[1]d remaining voters answer: the cluster would lose its majority. "+
			"First repair the others, or remove those that are gone for good (ecsctl leave --node ID --force)", voters, alive)
	}
	return nil
}

// isAlive reports whether a control node has answered recently. Only the leader knows.
func (s *Server) isAlive(id string) bool {
	if id == s.cfg.ID {
		return true
	}
	heard, ok := s.replica.Contact(id)
	return ok && heard.Heard < aliveWithin
}

// caughtUp reports whether a control node has nearly all of the log, so that it can
// become the leader. Only the leader knows.
func (s *Server) caughtUp(id string) bool {
	c, ok := s.replica.Contact(id)
	return ok && c.CaughtUp()
}

// promoteSuccessor gives a vote to another node if this node has the only one. It chooses
// a node that has nearly all of the log, because the cluster can't commit anything until
// the new voter has caught up.
func (s *Server) promoteSuccessor(ctx context.Context, f *leaveRequest) error {
	if _, leading, _ := s.replica.Leadership(); !leading || s.successor() == nil {
		return nil // if there is no successor, checkRemovable refuses the removal
	}
	return s.replica.Reconfigure(ctx, func(t *replica.Turn) error {
		successor := s.successor()
		if successor == nil {
			return nil
		}
		f.say("giving the vote to " + successor.ID)
		return t.Promote(successor.ID, successor.Addr)
	})
}

// successor returns the most up-to-date node without a vote, if this node has the only
// vote, or nil.
func (s *Server) successor() (best *replica.Voter) {
	var match uint64
	for _, v := range s.replica.Voters() {
		if v.ID == s.cfg.ID {
			continue
		}
		if v.Voter {
			return nil
		}
		if c, ok := s.replica.Contact(v.ID); ok && c.Heard < aliveWithin && c.CaughtUp() && c.Match >= match {
			best, match = &v, c.Match
		}
	}
	return best
}

// leaveConfiguration removes this node from Raft's configuration. The leader checks again
// whether the cluster can do without it, because that may have changed during the drain.
func (s *Server) leaveConfiguration(ctx context.Context, f *leaveRequest) error {
	if !s.replica.Admitted() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, removeWithin)
	defer cancel()
	f.say("transferring leadership and vote")
	var last error
	for {
		err := s.tryLeaveConfiguration(ctx, f)
		if err == nil {
			return nil
		}
		// Retry refusals too: a new leader may not have heard from the other nodes yet. A
		// refusal is more useful to report than a call that timed out.
		var refusal *task.Error
		if errors.As(err, &refusal) || !errors.As(last, &refusal) {
			last = err
		}
		if err := s.pause(ctx, removeRetry, s.replica.LeaderChanged()); err != nil {
			return fmt.Errorf("the node could not be removed from raft's configuration: %w", last)
		}
	}
}

func (s *Server) tryLeaveConfiguration(ctx context.Context, f *leaveRequest) error {
	if err := s.promoteSuccessor(ctx, f); err != nil {
		return fmt.Errorf("give the vote to another node: %w", err)
	}
	s.handOver(ctx)
	return s.askLeader(ctx, &ecsv1.LeaveRequest{Node: s.cfg.ID, Removal: true, Force: f.force})
}

// Leave serves a control node that leaves, and one that forwards an operator's request to
// make a node leave.
func (p *peerServer) Leave(ctx context.Context, req *ecsv1.LeaveRequest) (*ecsv1.LeaveAnswer, error) {
	if err := p.authorize(ctx); err != nil {
		return nil, err
	}
	peer, err := p.s.cfg.Peer(ctx)
	if err != nil {
		return nil, err
	}
	detail := ""
	switch {
	case req.GetCheck(), req.GetRemoval():
		err = p.s.removeControl(ctx, peer.ID, req)
	default:
		detail, err = p.s.askNodeToLeave(ctx, req.GetNode(), req.GetForce())
	}
	refusal, err := asRefusal(err)
	if err != nil {
		return nil, err
	}
	answer := &ecsv1.LeaveAnswer{Detail: detail}
	if refusal != nil {
		answer.Refusal = wire.FromError(refusal)
	}
	return answer, nil
}

// removeControl removes a control node from Raft's configuration at its own request, or
// only checks whether that is possible.
func (s *Server) removeControl(ctx context.Context, peer string, req *ecsv1.LeaveRequest) error {
	if _, leading, _ := s.replica.Leadership(); !leading {
		return errNoLeader
	}
	if peer != req.GetNode() {
		return membershipError("%s can't request the removal of %s", peer, req.GetNode())
	}
	if req.GetCheck() {
		return s.checkRemovable(peer)
	}
	err := s.replica.Reconfigure(ctx, func(t *replica.Turn) error {
		if err := s.checkRemovable(peer); err != nil && !req.GetForce() {
			return err
		} else if err != nil {
			s.cfg.Log.Warn("removing a control node by force", "member", peer, "against", err)
		}
		return t.Remove(peer)
	})
	if err != nil {
		return err
	}
	s.known.forget(peer)
	s.cfg.Log.Info("control node left", "member", peer)
	return nil
}

// Go makes this node leave. The leader calls it at an operator's request.
func (p *peerServer) Go(ctx context.Context, _ *ecsv1.GoRequest) (*ecsv1.GoAnswer, error) {
	if err := p.authorize(ctx); err != nil {
		return nil, err
	}
	p.s.cfg.Log.Info("asked to leave the cluster")
	p.s.goodbye.begin(false, nil) // does nothing if the node is leaving already
	return &ecsv1.GoAnswer{}, nil
}

// RequestLeave makes a node leave; see api.Cluster.
func (s *Server) RequestLeave(ctx context.Context, id string, force bool) (string, error) {
	if _, leading, _ := s.replica.Leadership(); leading {
		return s.askNodeToLeave(ctx, id, force)
	}
	client, err := s.leaderClient()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := client.Leave(ctx, &ecsv1.LeaveRequest{Node: id, Force: force})
	if err != nil {
		return "", fmt.Errorf("ask the leader to make %s leave: %w", id, err)
	}
	if refusal := wire.ToError(answer.GetRefusal()); refusal != nil {
		return "", refusal
	}
	return answer.GetDetail(), nil
}

// askNodeToLeave makes a node leave. Only the leader can do it.
func (s *Server) askNodeToLeave(ctx context.Context, id string, force bool) (string, error) {
	if _, leading, _ := s.replica.Leadership(); !leading {
		return "", errNoLeader
	}
	for _, v := range s.replica.Voters() {
		if v.ID == id {
			return s.askControlToLeave(ctx, v, force)
		}
	}
	n := s.store.Snapshot().Node(task.NodeID(id))
	if n == nil {
		return "", &task.Error{Code: task.CodeNotFound, Message: "there is no such node"}
	}
	if s.sessions.AskToLeave(ctx, n.ID) {
		return fmt.Sprintf("agent %s accepts no new tasks, finishes its running ones within their grace period, hands over its output and leaves", n.Name), nil
	}
	gone := n.Status == task.Lost || n.Status == task.Left
	switch {
	case !gone:
		return "", membershipError("agent %s is not connected now; it is lost when its lease expires, and can then be removed with --force", n.Name)
	case !force:
		return "", membershipError("agent %s is %s and can't be asked to leave; use --force to remove it", n.Name, n.Status)
	case n.Attempts > 0:
		return "", membershipError("agent %s is lost, but %d attempts on it may run until their leases expire; try again later", n.Name, n.Attempts)
	}
	forget := state.ForgetNodes{Nodes: []state.GoneNode{{Node: n.ID, Epoch: n.Epoch}}}
	if err := s.command(ctx, forget, "remove a node"); err != nil {
		return "", err
	}
	return fmt.Sprintf("agent %s is removed", n.Name), nil
}

func (s *Server) askControlToLeave(ctx context.Context, v replica.Voter, force bool) (string, error) {
	if err := s.checkRemovable(v.ID); err != nil {
		return "", err
	}
	if v.ID == s.cfg.ID {
		s.goodbye.begin(false, nil)
		return fmt.Sprintf("control node %s, the leader, drains for %s, transfers leadership and leaves", v.ID, s.cfg.DrainFor), nil
	}
	err := s.requestLeave(ctx, v.ID)
	if err == nil {
		return fmt.Sprintf("control node %s drains and leaves", v.ID), nil
	}
	if !force {
		return "", membershipError("control node %s can't be asked to leave (%v); use --force to remove it", v.ID, err)
	}
	err = s.replica.Reconfigure(ctx, func(t *replica.Turn) error {
		if err := s.checkRemovable(v.ID); err != nil {
			return err // another node has failed or left in the meantime
		}
		return t.Remove(v.ID)
	})
	if err != nil {
		return "", err
	}
	s.known.forget(v.ID)
	s.cfg.Log.Warn("control node removed by force", "member", v.ID)
	return fmt.Sprintf("control node %s is removed", v.ID), nil
}

func (s *Server) requestLeave(ctx context.Context, id string) error {
	addr := s.known.note(s.members.Snapshot())[id].RPCAddr
	if addr == "" {
		return errors.New("its address is unknown")
	}
	conn, err := s.peers.to(addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, aliveWithin)
	defer cancel()
	_, err = s.peerClient(conn).Go(ctx, &ecsv1.GoRequest{})
	return err
}
