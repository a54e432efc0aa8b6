package replica

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"ecs/control/state"
)

// errHalted is the result of all entries after one that could not be applied.
var errHalted = errors.New("halted: an earlier entry could not be applied")

// fsm applies Raft's committed entries to the state store. Raft calls it from one
// goroutine.
type fsm struct {
	node      *Node
	transport *transport
	gate      *gate
	stable    raft.StableStore
	halted    bool
}

// changed wakes those who wait for a new state, and stores its lineage.
func (f *fsm) changed() error {
	f.node.applied.fire()
	return f.node.storeIncarnation(f.node.cfg.Store.Snapshot().IncarnationID(), f.stable, f.gate)
}

// Apply implements raft.FSM. It returns []state.Outcome, or an error that has stopped the
// node: if it skipped an entry, its state would differ from that of the others.
func (f *fsm) Apply(entry *raft.Log) any {
	if f.halted {
		return errHalted
	}
	outcomes, err := f.node.cfg.Store.Apply(entry.Index, entry.Data)
	if err == nil {
		err = f.changed()
	}
	if err != nil {
		f.halted = true
		f.node.fail(fmt.Errorf("apply entry %d: %w", entry.Index, err))
		return err
	}
	f.transport.committed(entry.Index, entry.Term)
	if f.node.cfg.Applied != nil {
		f.node.cfg.Applied(entry.Term, f.node.cfg.Store.Snapshot())
	}
	return outcomes
}

// Snapshot implements raft.FSM. The state is immutable, so nothing is copied.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.halted {
		return nil, errHalted
	}
	return snapshot{f.node.cfg.Store.Snapshot()}, nil
}

// Restore implements raft.FSM, at start and when the leader sends a snapshot.
func (f *fsm) Restore(r io.ReadCloser) error {
	err := f.node.cfg.Store.Restore(r)
	if err == nil {
		err = f.changed()
	}
	if err != nil {
		// Otherwise the leader would send the same snapshot again and again.
		f.halted = true
		f.node.fail(err)
		return err
	}
	return nil
}

type snapshot struct{ state *state.Snapshot }

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.state.Write(sink); err != nil {
		return errors.Join(fmt.Errorf("save snapshot %s: %w", sink.ID(), err), sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
