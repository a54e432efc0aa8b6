package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ecs/control/peer"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Drain stops the assignment of new tasks to an agent, or resumes it if drain is false.
func (r *Roster) Drain(ctx context.Context, id task.NodeID, drain bool) (*task.Node, error) {
	d, err := r.cfg.Peers.Commit(ctx, state.SetNode{Node: id, Drain: &drain}, "set drain of node "+string(id))
	if err != nil {
		return nil, err
	}
	if err := r.cfg.Peers.Applied(ctx, d); err != nil || d.Local {
		return d.Node, err
	}
	// Prefer this node's own state, because the leader's answer omits what runs on the agent.
	return cmp.Or(r.cfg.Peers.Snapshot().Node(id), d.Node), nil
}

// RequestLeave makes an agent or a control node leave the cluster. With force it also removes a node that can't
// be reached. It returns before the node has left, with a text that describes what happens next.
func (r *Roster) RequestLeave(ctx context.Context, id string, force bool) (string, error) {
	if r.cfg.Peers.Leads() {
		return r.askNodeToLeave(ctx, id, force)
	}
	detail, err := askLeader(ctx, r.cfg.Peers, &ecsv1.LeaveRequest{Node: id, Force: force}, "ask the leader to make "+id+" leave")
	if err != nil || !force || id == r.cfg.Self.ID {
		return detail, err
	}
	// With force, the leader removes a lost agent at once. This node waits until it has applied that change, so
	// that the caller's next read no longer shows the agent. If the wait fails, the agent is still removed, so
	// the caller gets no error.
	if err := r.cfg.Peers.Sync(ctx); err != nil {
		r.cfg.Log.Warn("cannot synchronize with the leader after a request to leave", "member", id, "err", err)
	}
	return detail, nil
}

func askLeader(ctx context.Context, c *peer.Client, req *ecsv1.LeaveRequest, what string) (detail string, err error) {
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout)
	defer cancel()
	answer, err := peer.AskLeader(ctx, c, rpc.PeersClient.Leave, req, what)
	return answer.GetDetail(), err
}

// Leave answers another control node, which wants to leave itself or forwards a RequestLeave.
func (r *Roster) Leave(ctx context.Context, caller string, req *ecsv1.LeaveRequest) (detail string, err error) {
	if req.GetCheck() || req.GetRemoval() {
		return "", r.removeControl(ctx, caller, req)
	}
	return r.askNodeToLeave(ctx, req.GetNode(), req.GetForce())
}

// removeControl removes a control node from Raft's configuration at its own request, or
// only checks whether that is possible.
func (r *Roster) removeControl(ctx context.Context, caller string, req *ecsv1.LeaveRequest) error {
	if !r.cfg.Peers.Leads() {
		return peer.ErrNoLeader
	}
	if caller != req.GetNode() {
		return membershipError("%s can't request the removal of %s", caller, req.GetNode())
	}
	if req.GetCheck() {
		return checkRemovable(r.cfg.Raft, r.cfg.Directory, caller)
	}
	err := r.cfg.Raft.Reconfigure(ctx, func(t *replica.Turn) error {
		if err := checkRemovable(r.cfg.Raft, r.cfg.Directory, caller); err != nil && !req.GetForce() {
			return err
		} else if err != nil {
			r.cfg.Log.Warn("removing a control node by force", "member", caller, "against", err)
		}
		return t.Remove(caller)
	})
	if err != nil {
		return err
	}
	r.cfg.Directory.Forget(caller)
	r.cfg.Log.Info("control node left", "member", caller)
	return nil
}

// askNodeToLeave makes a node leave. Only the leader can do it.
func (r *Roster) askNodeToLeave(ctx context.Context, id string, force bool) (string, error) {
	if !r.cfg.Peers.Leads() {
		return "", peer.ErrNoLeader
	}
	for _, v := range r.cfg.Raft.Voters() {
		if v.ID == id {
			return r.askControlToLeave(ctx, v, force)
		}
	}
	n := r.cfg.Peers.Snapshot().Node(task.NodeID(id))
	if n == nil {
		return "", &task.Error{Code: task.CodeNotFound, Message: "there is no such node"}
	}
	if r.sessions.AskToLeave(ctx, n.ID) {
		return fmt.Sprintf("agent %s accepts no new tasks, finishes its running ones within their grace period, moves its sandboxes, hands over its output and leaves", n.Name), nil
	}
	gone := n.Status == task.Lost || n.Status == task.Left
	switch {
	case !gone:
		return "", membershipError("agent %s is not connected now; it is lost when its lease expires, and can then be removed with --force", n.Name)
	case !force:
		return "", membershipError("agent %s is %s and can't be asked to leave; use --force to remove it", n.Name, n.Status)
	case n.Attempts > 0:
		return "", membershipError("agent %s is lost, but %d attempts on it may run until their leases expire, "+
			"usually within 5m; try again then", n.Name, n.Attempts)
	}
	forget := state.ForgetNodes{Nodes: []state.GoneNode{{Node: n.ID, Epoch: n.Epoch}}}
	if _, err := r.cfg.Peers.Propose(ctx, forget, "remove a node"); err != nil {
		return "", err
	}
	return fmt.Sprintf("agent %s is removed", n.Name), nil
}

func (r *Roster) askControlToLeave(ctx context.Context, v replica.Voter, force bool) (string, error) {
	if err := checkRemovable(r.cfg.Raft, r.cfg.Directory, v.ID); err != nil {
		return "", err
	}
	if v.ID == r.cfg.Self.ID {
		r.departure.begin(false, nil)
		return fmt.Sprintf("control node %s, the leader, drains for %s, transfers leadership and leaves", v.ID, r.cfg.DrainFor), nil
	}
	err := r.tellToLeave(ctx, v.ID)
	if err == nil {
		return fmt.Sprintf("control node %s drains and leaves", v.ID), nil
	}
	if !force {
		return "", membershipError("control node %s can't be asked to leave (%v); use --force to remove it", v.ID, err)
	}
	err = r.cfg.Raft.Reconfigure(ctx, func(t *replica.Turn) error {
		if err := checkRemovable(r.cfg.Raft, r.cfg.Directory, v.ID); err != nil {
			return err // another node has failed or left in the meantime
		}
		return t.Remove(v.ID)
	})
	if err != nil {
		return "", err
	}
	r.cfg.Directory.Forget(v.ID)
	r.cfg.Log.Warn("control node removed by force", "member", v.ID)
	return fmt.Sprintf("control node %s is removed", v.ID), nil
}

func (r *Roster) tellToLeave(ctx context.Context, id string) error {
	addr := r.cfg.Directory.Controls()[id].RPCAddr
	if addr == "" {
		return errors.New("its address is unknown")
	}
	client, err := r.cfg.Peers.Dial(addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peer.AliveWithin)
	defer cancel()
	_, err = client.Go(ctx, &ecsv1.GoRequest{})
	return err
}

// checkRemovable returns an error if the cluster would lose its majority without a
// control node. Only the leader can tell.
func checkRemovable(raft *replica.Node, directory *peer.Directory, id string) error {
	voters, alive, successors := 0, 0, 0
	votes := false
	for _, v := range raft.Voters() {
		answers := directory.Alive(v.ID)
		switch {
		case v.ID == id:
			votes = v.Voter
		case v.Voter:
			voters++
			if answers {
				alive++
			}
		case answers:
			if contact, ok := raft.Contact(v.ID); ok && contact.CaughtUp() {
				successors++
			}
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
		return membershipError("only %[2]d of the %[1]d remaining voters respond: the cluster would lose its majority. "+
			"First repair the others, or remove those that are gone for good (ecsctl leave --node ID --force)", voters, alive)
	}
	return nil
}

const (
	// forgetLeft and forgetLost are how long agents stay listed after they have left or
	// were lost. A new leader counts from when it began to lead.
	forgetLeft = 10 * time.Minute
	forgetLost = 24 * time.Hour
	// maxGone limits the number of such agents, regardless of their age.
	maxGone = 500
	// goneInterval is how often the leader looks for such agents.
	goneInterval = 30 * time.Second
	// maxForgotten limits the nodes in one command.
	maxForgotten = 100
)

// ForgetGone removes agents that left or were lost long ago, until ctx ends.
func (r *Roster) ForgetGone(ctx context.Context) error {
	seen := make(gone)
	tick := time.NewTicker(goneInterval)
	defer tick.Stop()
	for {
		if due := seen.due(r.cfg.Peers.Snapshot(), time.Now()); len(due) > 0 {
			if _, err := r.cfg.Peers.Propose(ctx, state.ForgetNodes{Nodes: due}, "remove nodes that are gone"); err != nil {
				return err
			}
		}
		if err := wait.Signal(ctx, tick.C); err != nil {
			return err
		}
	}
}

// gone records, for each registration of an agent, when the leader first saw that it was gone.
type gone map[state.GoneNode]time.Time

// due returns the nodes to remove now: those without attempts that have been gone for
// long enough, and the oldest ones if there are too many.
func (g gone) due(sn *state.Snapshot, now time.Time) (due []state.GoneNode) {
	var waiting []state.GoneNode
	present := make(map[state.GoneNode]bool)
	for n := range sn.Nodes() {
		if n.Status != task.Left && n.Status != task.Lost || n.Attempts > 0 {
			continue
		}
		node := state.GoneNode{Node: n.ID, Epoch: n.Epoch}
		present[node] = true
		since, known := g[node]
		if !known {
			since = now
			g[node] = now
		}
		after := forgetLost
		if n.Status == task.Left {
			after = forgetLeft
		}
		if now.Sub(since) >= after {
			due = append(due, node)
		} else {
			waiting = append(waiting, node)
		}
	}
	for node := range g {
		if !present[node] {
			delete(g, node)
		}
	}
	if over := len(waiting) - maxGone; over > 0 {
		slices.SortFunc(waiting, func(a, b state.GoneNode) int { return cmp.Compare(a.Epoch, b.Epoch) })
		due = append(due, waiting[:over]...)
	}
	return due[:min(len(due), maxForgotten)]
}
