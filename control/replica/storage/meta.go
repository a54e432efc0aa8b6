package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
)

// The keys under which Raft stores its term, and the last term in which it voted.
const (
	keyTerm     = "CurrentTerm"
	keyVoteTerm = "LastVoteTerm"
)

// IdentityKey is the key under which the stable store has the cluster's identity. The value
// consists of two names, each after a byte with its length. The store appends a checksum to it,
// which readers must ignore.
const IdentityKey = "Lineage"

// checkIdentity verifies the value of IdentityKey, which has no checksum if an earlier release
// wrote it.
func checkIdentity(value []byte) error {
	rest := value
	for range 2 {
		if len(rest) == 0 || len(rest) <= int(rest[0]) {
			return errMalformed
		}
		rest = rest[1+int(rest[0]):]
	}
	unchecked := len(rest) == 0 && value[len(value)-1] != checksumMark
	if !unchecked && !matches(rest, value[:len(value)-len(rest)]) {
		return errChecksum
	}
	return nil
}

// metaStore is raft-wal's bbolt database, which has the list of segments and Raft's stable store.
// It turns bbolt's panics into errors, and records the terms in the log's length.
type metaStore struct {
	db       metadb.BoltMetaDB
	path     string
	segments *segmentFiles
	length   *lengthRecord
	fail     func(error)
}

// Load implements types.MetaStore.
func (m *metaStore) Load(dir string) (state types.PersistentState, err error) {
	if err := rewriteDatabase(m.path); err != nil {
		return state, err
	}
	err = unpanicked(func() error { state, err = m.db.Load(dir); return err })
	// raft-wal lists a segment before it creates the file, so an empty list means a new log.
	if err == nil && (!consistent(state) || len(state.Segments) == 0 && hasSegments(dir)) {
		err = errMalformed
	}
	if err != nil {
		return state, asDamage(m.path, err)
	}
	rotated, err := m.segments.completeRotation(&state)
	if rotated {
		err = m.CommitState(state)
	}
	return state, err
}

// hasSegments reports whether a directory contains files of the log.
func hasSegments(dir string) bool {
	files, _ := os.ReadDir(dir) // raft-wal is about to meet the same error
	return slices.ContainsFunc(files, func(f os.DirEntry) bool { return filepath.Ext(f.Name()) == ".wal" })
}

// consistent reports whether the segments in the list follow each other. raft-wal reads all entries
// despite some wrong numbers there, but would later delete a segment that is still needed.
func consistent(state types.PersistentState) bool {
	for i, s := range state.Segments {
		wantMax := uint64(0) // the newest segment has no end yet
		if i+1 < len(state.Segments) {
			wantMax = state.Segments[i+1].BaseIndex - 1
		}
		if s.ID >= state.NextSegmentID || s.MinIndex < s.BaseIndex || s.MaxIndex != wantMax {
			return false
		}
	}
	return true
}

// CommitState implements types.MetaStore.
func (m *metaStore) CommitState(state types.PersistentState) error {
	return m.use(func() error { return m.db.CommitState(state) })
}

// GetStable implements types.MetaStore.
func (m *metaStore) GetStable(key []byte) (value []byte, err error) {
	err = m.use(func() error { value, err = m.db.GetStable(key); return err })
	return value, err
}

// SetStable implements types.MetaStore.
func (m *metaStore) SetStable(key, value []byte) error {
	if string(key) == IdentityKey {
		value = slices.Concat(value, checksum(value))
	}
	return m.use(func() error {
		if err := m.db.SetStable(key, value); err != nil {
			return err
		}
		switch string(key) {
		case keyTerm:
			return m.length.update(func(n *length) { n.Term = binary.LittleEndian.Uint64(value) })
		case keyVoteTerm:
			return m.length.update(func(n *length) { n.VoteTerm = binary.LittleEndian.Uint64(value) })
		}
		return nil
	})
}

// Close implements types.MetaStore.
func (m *metaStore) Close() error { return m.db.Close() }

// use calls f, and stops the node if it fails.
func (m *metaStore) use(f func() error) error {
	err := unpanicked(f)
	switch {
	case err == nil, errors.Is(err, metadb.ErrUnintialized): // the second means that the log is closed
		return err
	case errors.Is(err, errMalformed):
		err = asDamage(m.path, err)
	default:
		err = fmt.Errorf("use %s: %w", m.path, err)
	}
	m.fail(err)
	return err
}
