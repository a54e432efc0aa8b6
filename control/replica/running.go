package replica

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// running is a started Raft instance with its transport. It answers questions about
// leadership, the configuration and the followers.
type running struct {
	raft      *raft.Raft
	transport *transport
	self      raft.ServerID
	started   time.Time
	turn      chan struct{} // a lock that can be waited for with a context; see Turn
	// established is the last term in which this node is known to have applied everything
	// that earlier leaders committed.
	established atomic.Uint64
}

// leads reports whether this node led in the given term at some moment during the call.
func (up *running) leads(term uint64) bool {
	now, leading := up.leadership()
	return leading && now == term
}

// leadership returns the term, and whether this node leads in it, as of one moment. Terms only
// grow, so a state read between two equal terms belongs to that term.
func (up *running) leadership() (term uint64, leading bool) {
	for {
		term = up.raft.CurrentTerm()
		leading = up.raft.State() == raft.Leader
		if up.raft.CurrentTerm() == term {
			return term, leading
		}
	}
}

// hasState reports whether there is a log entry or a snapshot: LastIndex covers both.
func (up *running) hasState() bool { return up.raft.LastIndex() > 0 }

func (up *running) servers() []raft.Server {
	// GetConfiguration's future is complete at once and has no error.
	return up.raft.GetConfiguration().Configuration().Servers
}

func (up *running) contact(id raft.ServerID) (Contact, bool) {
	c, ok := up.transport.contact(id, up.raft.CurrentTerm())
	c.last = up.raft.LastIndex()
	return c, ok
}

// voterStates returns what this node, as the leader, knows about every voter.
func (up *running) voterStates() (voters []voterState) {
	for _, s := range up.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		heard, ok := up.contact(s.ID)
		leads := s.ID == up.self
		voters = append(voters, voterState{id: string(s.ID), answers: leads || ok && heard.Heard <= up.maxContactAge(),
			failed: !leads && (!ok || heard.Heard >= failedAfter)})
	}
	return voters
}

// maxContactAge is how old the last answer of a live node may be. One heartbeat may be
// late.
func (up *running) maxContactAge() time.Duration { return 2*up.transport.beat + 100*time.Millisecond }

// member finds a node in Raft's configuration.
func (up *running) member(id raft.ServerID) (raft.Server, bool) {
	for _, s := range up.servers() {
		if s.ID == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// votersWithout counts the voters other than id, and those of them that recently answered
// this node. This node counts as one that answered.
func (up *running) votersWithout(id raft.ServerID) (voters, alive int) {
	for _, s := range up.servers() {
		if s.Suffrage != raft.Voter || s.ID == id {
			continue
		}
		voters++
		if heard, ok := up.contact(s.ID); s.ID == up.self || ok && heard.Heard < failedAfter {
			alive++
		}
	}
	return voters, alive
}
