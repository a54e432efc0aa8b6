package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// autopilotRaft is the interface to Raft that autopilot uses. Autopilot's decisions may
// be based on data that is seconds old. So every change takes a Turn and checks the
// conditions again: it must not add a node that was removed in the meantime, or demote a
// voter that a majority now needs.
type autopilotRaft struct {
	*raft.Raft
	reconfigure func(func(*Turn) error) error // see Node.Reconfigure
}

// errOutdated means that autopilot's decision was based on outdated data. Autopilot will
// decide again soon.
var errOutdated = errors.New("the situation has changed")

// AddVoter implements autopilot.Raft.
func (r *autopilotRaft) AddVoter(id raft.ServerID, addr raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.turn(func(t *Turn) error {
		if s, ok := t.up.member(id); !ok || s.Address != addr || s.Suffrage == raft.Voter {
			return fmt.Errorf("give a vote to %s at %s: %w", id, addr, errOutdated)
		}
		failed, ok := canAddVoter(t.up.voterStates())
		if heard, answers := t.up.contact(id); !ok || !answers || heard.Heard > t.up.maxContactAge() {
			return fmt.Errorf("give a vote to %s: it, or too many of the voters, do not answer: %w", id, errOutdated)
		}
		if failed != "" {
			if err := t.demote(failed); err != nil {
				return err
			}
		}
		return t.Promote(string(id), string(addr))
	})
}

// DemoteVoter implements autopilot.Raft.
func (r *autopilotRaft) DemoteVoter(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.turn(func(t *Turn) error {
		voters, alive := t.up.votersWithout(id)
		if s, ok := t.up.member(id); !ok || s.Suffrage != raft.Voter || voters < leastVoters || 2*alive <= voters {
			return fmt.Errorf("take the vote from %s, with %d of %d others alive: %w", id, alive, voters, errOutdated)
		}
		return t.demote(string(id))
	})
}

// AddNonvoter implements autopilot.Raft. Autopilot never calls it.
func (r *autopilotRaft) AddNonvoter(id raft.ServerID, addr raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.turn(func(t *Turn) error { return t.Add(string(id), string(addr)) })
}

// RemoveServer implements autopilot.Raft; see autopilotApp.RemoveFailedServer.
func (r *autopilotRaft) RemoveServer(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.turn(func(*Turn) error {
		return fmt.Errorf("remove %s: only an operator, or the node itself, can remove a node", id)
	})
}

func (r *autopilotRaft) turn(f func(*Turn) error) raft.IndexFuture {
	return changeFuture{r.reconfigure(f)}
}

// changeFuture is the future of a completed change.
type changeFuture struct{ err error }

// Error implements raft.Future.
func (d changeFuture) Error() error { return d.err }

// Index implements raft.IndexFuture. It is not used.
func (changeFuture) Index() uint64 { return 0 }
