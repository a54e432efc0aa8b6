package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"ecs/control/state"
	"ecs/internal/wait"
)

// Admit lets this node accept connections from the cluster's peers. The leader has
// decided that the node is new, and has not acknowledged anything before. id is the
// incarnation of the leader's state. See Config.Closed.
//
// A node with Damage first moves its files aside and starts Raft. If that fails, Run returns the error.
func (n *Node) Admit(id state.IncarnationID) error {
	if n.Damage() != nil {
		n.files.admit(id)
		select {
		case <-n.started:
		case <-n.stopped:
		}
		return nil
	}
	if n.raft.up.Load() == nil {
		return nil
	}
	return n.gate.admit(id)
}

// Admitted reports whether this node accepts connections from peers: it has state, or was
// admitted.
func (n *Node) Admitted() bool {
	return n.raft.up.Load() != nil && n.gate.open.Load()
}

// IncarnationID returns the incarnation that this node belongs to. It comes from the applied
// state, also from before a restart, or from the leader that admitted the node.
func (n *Node) IncarnationID() state.IncarnationID { return n.gate.incarnation() }

// Turn is the exclusive right to change Raft's configuration, as the leader of one term.
type Turn struct {
	up   *running
	term uint64
}

// Reconfigure calls f, which may read and change Raft's configuration. Only one call,
// including autopilot's, runs at a time, and changes fail once another node leads: so the
// configuration that f has read stays valid. It fails with ErrNotLeader on other nodes
// than the leader. If ctx ends first, f may continue and its outcome is unknown.
//
// Raft can make a change conditional on the configuration's index, but does not report
// that index.
func (n *Node) Reconfigure(ctx context.Context, f func(*Turn) error) error {
	return n.raft.call(ctx, func(up *running) error {
		if err := wait.Send(ctx, up.turn, struct{}{}); err != nil {
			return err
		}
		defer func() { <-up.turn }()
		term, leading := up.leadership()
		if !leading {
			return ErrNotLeader
		}
		return f(&Turn{up: up, term: term})
	})
}

// Add adds a node without a vote, to which the log is sent. If the configuration has the
// node already, Add only changes its address.
func (t *Turn) Add(id, addr string) error {
	return t.change("add "+id+" at "+addr, func(r *raft.Raft) raft.Future {
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, changeWithin)
	})
}

// Promote gives a node a vote.
func (t *Turn) Promote(id, addr string) error {
	return t.change("give a vote to "+id, func(r *raft.Raft) raft.Future {
		return r.AddVoter(raft.ServerID(id), raft.ServerAddress(addr), 0, changeWithin)
	})
}

// Remove removes a node from the configuration. The node receives nothing more, not even
// this change. To remove the leader, transfer its leadership first.
func (t *Turn) Remove(id string) error {
	return t.change("remove "+id, func(r *raft.Raft) raft.Future {
		return r.RemoveServer(raft.ServerID(id), 0, changeWithin)
	})
}

// demote removes a node's vote, but not the node.
func (t *Turn) demote(id string) error {
	return t.change("take the vote from "+id, func(r *raft.Raft) raft.Future {
		return r.DemoteVoter(raft.ServerID(id), 0, changeWithin)
	})
}

// changeWithin is how long a configuration change waits until Raft accepts it.
const changeWithin = 5 * time.Second

func (t *Turn) change(what string, do func(*raft.Raft) raft.Future) error {
	if !t.up.leads(t.term) {
		return fmt.Errorf("%s: %w", what, ErrNotLeader)
	}
	err := do(t.up.raft).Error()
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return fmt.Errorf("%s: %w", what, ErrNotLeader)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%s: %w", what, ErrUnknown)
	}
	return fmt.Errorf("%s: %w", what, err)
}

// Contact is what this node, as the leader, knows about a follower.
type Contact struct {
	Heard time.Duration // time since its last answer
	Addr  string        // where it has answered, which may differ from its address in the configuration
	Match uint64        // its log equals the leader's up to this index
	last  uint64        // the last index of the leader's log
}

// CaughtUp reports whether the follower has enough of the log to vote without delaying
// commits. A follower that is still receiving a snapshot has not caught up.
func (c Contact) CaughtUp() bool { return c.Match > 0 && c.Match+maxTrailing >= c.last }

// Contact returns what a follower's answers in the current term say about it, and whether
// there were any.
func (n *Node) Contact(id string) (Contact, bool) {
	up := n.raft.up.Load()
	if up == nil {
		return Contact{}, false
	}
	return up.contact(raft.ServerID(id))
}
