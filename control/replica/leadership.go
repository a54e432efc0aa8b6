package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// Voter is a control node in Raft's configuration.
type Voter struct {
	ID    string
	Addr  string // of Raft
	Voter bool   // false: it receives the log but has no vote
}

// Leadership returns whether this node leads, in which term, and a channel that closes
// when that may have changed. Leadership that was lost and won again in between shows
// only as a higher term.
func (n *Node) Leadership() (term uint64, leading bool, changed <-chan struct{}) {
	changed = n.raft.lead.wait()
	if up := n.raft.up.Load(); up != nil {
		term, leading = up.leadership()
	}
	return term, leading, changed
}

// Term is the newest term that this node knows.
func (n *Node) Term() uint64 {
	if up := n.raft.up.Load(); up != nil {
		return up.raft.CurrentTerm()
	}
	return 0
}

// LastEntry returns the term and index of the last entry in this node's log, or of its snapshot if that is later.
// The entry need not be committed. Both numbers are 0 on a node without state.
func (n *Node) LastEntry() (term, index uint64) {
	up := n.raft.up.Load()
	if up == nil {
		return 0, 0
	}
	stats := up.raft.Stats() // Raft reports the entry's term only here.
	number := func(name string) uint64 {
		value, _ := strconv.ParseUint(stats[name], 10, 64)
		return value
	}
	if number("last_snapshot_index") > number("last_log_index") {
		return number("last_snapshot_term"), number("last_snapshot_index")
	}
	return number("last_log_term"), number("last_log_index")
}

// Leader returns the leader that this node knows, or empty strings.
func (n *Node) Leader() (id, raftAddr string) {
	if up := n.raft.up.Load(); up != nil {
		addr, id := up.raft.LeaderWithID()
		return string(id), string(addr)
	}
	return "", ""
}

// LeaderChanged returns a channel that closes when the result of Leader may have changed.
// Call it before Leader.
func (n *Node) LeaderChanged() <-chan struct{} { return n.raft.leader.wait() }

// LastContact is the time since this node last heard from a leader, 0 if it leads itself.
// Before the first contact it is the time since the node started.
func (n *Node) LastContact() time.Duration {
	up := n.raft.up.Load()
	if up == nil {
		return 0
	}
	if _, leading := up.leadership(); leading {
		return 0
	}
	return min(time.Since(up.started), time.Since(up.raft.LastContact()), time.Since(*up.transport.inbox.lastBeat.Load()))
}

// Voters are the members of the newest configuration this node knows, by ID.
func (n *Node) Voters() []Voter {
	up := n.raft.up.Load()
	if up == nil {
		return nil
	}
	var voters []Voter
	for _, s := range up.servers() {
		voters = append(voters, Voter{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	slices.SortFunc(voters, func(a, b Voter) int { return strings.Compare(a.ID, b.ID) })
	return voters
}

// HasState reports whether this node has replicated state: a log entry or a snapshot. A
// term alone does not count: an interrupted restore leaves one, and so does a leader
// whose first entry never arrived. The result is valid only after Ready.
func (n *Node) HasState() bool {
	up := n.raft.up.Load()
	return up != nil && up.hasState()
}

// Bootstrap forms a new cluster of the given servers (addresses by ID), which include
// this node. Several nodes may do it, if all give the same servers. It fails if the node
// HasState or has seen a term.
func (n *Node) Bootstrap(servers map[string]string) error {
	up := n.raft.up.Load()
	switch {
	case up == nil:
		return errors.New("bootstrap: Raft has not started yet")
	case up.hasState():
		return fmt.Errorf("bootstrap: %w", raft.ErrCantBootstrap)
	case up.raft.CurrentTerm() > 0:
		return fmt.Errorf("bootstrap: %w: this node has a term but no state, probably from an interrupted restore: "+
			"repeat the restore, or empty the data directory", raft.ErrCantBootstrap)
	}
	var c raft.Configuration
	for id, addr := range servers {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(addr)})
	}
	// The order must be the same on all nodes that bootstrap, or their first entries
	// would differ.
	slices.SortFunc(c.Servers, func(a, b raft.Server) int { return strings.Compare(string(a.ID), string(b.ID)) })
	if err := up.raft.BootstrapCluster(c).Error(); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	n.gate.open.Store(true)
	return nil
}

// TransferLeadership hands leadership to the voter with the most complete log, and
// returns when this node no longer leads. Proposals in the meantime fail with
// ErrNotLeader.
func (n *Node) TransferLeadership(ctx context.Context) error {
	err := n.raft.call(ctx, func(up *running) error { return up.raft.LeadershipTransfer().Error() })
	if err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}
