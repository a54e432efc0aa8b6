// Package state implements the replicated state of a cluster: immutable snapshots of all
// tasks and nodes, and Apply, the only function that computes the next one.
//
// Apply is deterministic. It reads only its arguments and the previous snapshot: no
// clock, no random numbers, no map order, no floating-point numbers. Two stores that
// applied the same log entries have the same state, byte for byte (Snapshot.Hash). The
// package starts no goroutine and does not use the network or Raft.
//
// Readers take a Snapshot, which never changes, and wait for the next one with a watch
// channel. A channel may also close for unrelated changes, so a reader takes a new
// snapshot and checks again.
package state

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// Limits bound the waiting tasks of an owner who is alone. All owners together have less than twice as
// much; see package shares. Apply depends on them, so they must be the same on
// every control node of a cluster.
type Limits struct {
	MaxPending      int   // tasks; default 100,000
	MaxPendingBytes int64 // of memory, see Size; default 512 MiB
}

// The default limits.
const (
	DefaultMaxPending      = 100_000
	DefaultMaxPendingBytes = 512 << 20
)

// MaxCommands is how many commands one log entry may contain: Seq and Epoch keep a
// command's position within its entry in their lowest ordinalBits bits.
const MaxCommands = 1 << ordinalBits

const ordinalBits = 12

// Store holds the latest snapshot. Snapshot may be called concurrently; Apply and Restore
// by one goroutine at a time.
type Store struct {
	limits  Limits
	indexes *indexes
	latest  atomic.Pointer[Snapshot]
}

// NewStore returns an empty store. Zero limits mean the defaults.
func NewStore(lim Limits) *Store {
	lim.MaxPending = cmp.Or(lim.MaxPending, DefaultMaxPending)
	lim.MaxPendingBytes = cmp.Or(lim.MaxPendingBytes, DefaultMaxPendingBytes)
	s := &Store{limits: lim, indexes: newIndexes()}
	s.latest.Store(emptySnapshot(s.indexes))
	return s
}

// Snapshot returns the state after the last applied log entry. It costs one atomic load.
func (s *Store) Snapshot() *Snapshot { return s.latest.Load() }

// Apply computes the next snapshot from one log entry, a marshalled ecsv1.Entry, and
// returns the outcome of each of its commands. An error means that the entry can't be
// decoded: nothing was changed and the node must stop, because its state would differ
// from that of the others. The index must be greater than that of the previous entry.
func (s *Store) Apply(index uint64, entry []byte) ([]Outcome, error) {
	before := s.latest.Load()
	if index <= before.index {
		return nil, fmt.Errorf("apply entry %d: entry %d was applied before it", index, before.index)
	}
	commands, err := decode(entry)
	if err != nil {
		return nil, fmt.Errorf("apply entry %d: %w", index, err)
	}
	c := newChange(before, s.indexes, s.limits, index)
	outcomes := make([]Outcome, len(commands))
	c.spare = MaxCommands - len(commands)
	for i, cmd := range commands {
		c.now, c.logVersion = cmd.now, cmd.logVersion
		outcomes[i] = cmd.Command.apply(c)
		c.haltBatches()
		c.balanceBatches()
		outcomes[i].Index = index
		c.ordinal++
	}
	after, notify := c.commit()
	s.latest.Store(after)
	notify() // after the new snapshot is published, so that woken readers see it
	return outcomes, nil
}

// ErrMalformed means that a log entry can't be decoded, although its log version is known.
var ErrMalformed = errors.New("the entry is malformed")

// decode decodes a whole log entry before any of it is applied.
func decode(entry []byte) ([]stamped, error) {
	var m ecsv1.Entry
	if err := proto.Unmarshal(entry, &m); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if n := len(m.GetCommands()); n > MaxCommands {
		return nil, fmt.Errorf("%w: %d commands, at most %d are allowed", ErrMalformed, n, MaxCommands)
	}
	commands := make([]stamped, len(m.GetCommands()))
	for i, cm := range m.GetCommands() {
		// A switch to an unknown log version is refused even if the command's own stamp is
		// known, because this release could not restore the snapshots after the switch.
		if logVersion := max(cm.GetRules(), cm.GetUseRules().GetRules()); logVersion > version.Log {
			return nil, errTooOld(logVersion, cm.GetUseRules().GetVersion())
		}
		cmd, now, err := FromWire(cm)
		if err != nil {
			return nil, fmt.Errorf("%w: command %d: %w", ErrMalformed, i, err)
		}
		commands[i] = stamped{Command: cmd, now: now, logVersion: cm.GetRules()}
	}
	return commands, nil
}
