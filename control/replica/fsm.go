package replica

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"ecs/control/state"
	ecsv1 "ecs/proto/ecs/v1"
)

// errHalted is the result of all entries after one that could not be applied.
var errHalted = errors.New("halted: an earlier entry could not be applied")

// fsm applies Raft's committed entries to the state store. Raft calls it from one
// goroutine.
type fsm struct {
	store     *state.Store
	gate      *gate
	transport *transport
	changed   *signal                               // fires for each new state
	applied   func(term uint64, sn *state.Snapshot) // Config.Applied
	marked    func(sn *state.Snapshot)              // Config.Marked
	restored  func(sn *state.Snapshot)              // Config.Restored
	history   func() []*ecsv1.OwnerHistory          // Config.History
	fail      func(error)                           // stops the node
	halted    bool
}

// publish wakes those who wait for a new state, and stores the state's incarnation.
func (f *fsm) publish() error {
	f.changed.fire()
	return f.gate.storeIncarnation(f.store.Snapshot().IncarnationID())
}

// Apply implements raft.FSM. It returns []state.Outcome, or an error that has stopped the
// node: if it skipped an entry, its state would differ from that of the others.
func (f *fsm) Apply(entry *raft.Log) any {
	if f.halted {
		return errHalted
	}
	outcomes, err := f.store.Apply(entry.Index, entry.Data)
	if err == nil {
		if len(entry.Data) == 0 && f.marked != nil {
			f.marked(f.store.Snapshot())
		}
		err = f.publish()
	}
	if err != nil {
		f.halted = true
		if errors.Is(err, state.ErrMalformed) {
			err = fmt.Errorf("%w %s", err, runbook)
		}
		f.fail(fmt.Errorf("apply entry %d: %w", entry.Index, err))
		return err
	}
	f.transport.committed(entry.Index, entry.Term)
	if f.applied != nil {
		f.applied(entry.Term, f.store.Snapshot())
	}
	return outcomes
}

// Snapshot implements raft.FSM. The state is immutable, so only the history is copied.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.halted {
		return nil, errHalted
	}
	s := snapshot{state: f.store.Snapshot()}
	if f.history != nil {
		s.history = f.history()
	}
	return s, nil
}

// Restore implements raft.FSM, at start and when the leader sends a snapshot.
func (f *fsm) Restore(r io.ReadCloser) error {
	err := f.store.Restore(r)
	if err == nil {
		err = f.publish()
	}
	if err != nil {
		// Otherwise the leader would send the same snapshot again and again.
		f.halted = true
		f.fail(err)
		return err
	}
	if f.restored != nil {
		f.restored(f.store.Snapshot())
	}
	return nil
}

type snapshot struct {
	state   *state.Snapshot
	history []*ecsv1.OwnerHistory
}

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.state.WriteWithHistory(sink, s.history); err != nil {
		return errors.Join(fmt.Errorf("save snapshot %s: %w", sink.ID(), err), sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
