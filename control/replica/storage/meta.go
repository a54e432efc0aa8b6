package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"ecs/internal/atomicfile"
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
	if err == nil && !consistent(state) {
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

// maxValue is far more than the list of segments of the longest log needs, in bytes.
const maxValue = 16 << 20

// rewriteDatabase replaces the database at path by a new one with the same keys and values. bbolt
// has no checksums for its pages, and uses some of their fields only when it writes: a changed
// byte there would make a later write overwrite other pages, or exhaust the memory.
func rewriteDatabase(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		if segments, _ := filepath.Glob(filepath.Join(filepath.Dir(path), "*.wal")); len(segments) == 0 {
			return nil // the log is new
		}
	}
	if err == nil && info.Size() == 0 {
		err = errors.New("the file is empty")
	}
	var content buckets
	if err == nil {
		err = unpanicked(func() error { content, err = readDatabase(path); return err })
	}
	if identity, ok := content[metadb.StableBucket][IdentityKey]; ok && err == nil {
		err = checkIdentity(identity)
	}
	if err != nil {
		return asDamage(path, err)
	}
	if err := writeDatabase(path, content); err != nil {
		return fmt.Errorf("rewrite %s: %w", path, err)
	}
	return nil
}

// buckets are the values of a database by bucket and key.
type buckets map[string]map[string][]byte

func readDatabase(path string) (buckets, error) {
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer db.Close() // it was only read
	content := buckets{metadb.MetaBucket: {}, metadb.StableBucket: {}}
	return content, db.View(func(tx *bbolt.Tx) error {
		for name, values := range content {
			bucket := tx.Bucket([]byte(name))
			if bucket == nil {
				return errMalformed
			}
			if err := checkRoot(path, db.Info().PageSize, uint64(bucket.Root())); err != nil {
				return err
			}
			err := bucket.ForEach(func(key, value []byte) error {
				if len(key) == 0 || len(key) > bbolt.MaxKeySize || len(value) > maxValue {
					return errMalformed
				}
				values[string(key)] = bytes.Clone(value)
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// checkRoot verifies that the root page of a bucket has the values themselves, which is always so
// for buckets with as few keys as these. bbolt would take any other bytes for a branch of its tree,
// and may follow them in a circle until the memory is exhausted. Root 0 means that the bucket is
// stored inside its parent.
func checkRoot(path string, pageSize int, root uint64) error {
	if root == 0 {
		return nil
	}
	file, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	const leaf = 2 // a page starts with 8 bytes for its number, and 2 for its kind
	if root >= uint64(len(file)/pageSize) || binary.LittleEndian.Uint16(file[int(root)*pageSize+8:]) != leaf {
		return fmt.Errorf("page %d is not a page with values", root)
	}
	return nil
}

func writeDatabase(path string, content buckets) error {
	temporary := path + ".tmp"
	if err := os.RemoveAll(temporary); err != nil {
		return err
	}
	db, err := bbolt.Open(temporary, 0o600, nil)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for name, values := range content {
			bucket, err := tx.CreateBucket([]byte(name))
			if err != nil {
				return err
			}
			for key, value := range values {
				if err := bucket.Put([]byte(key), value); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}
