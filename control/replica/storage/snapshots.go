package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ecs/internal/atomicfile"
)

// The files of a snapshot. Raft writes the first two, and has a checksum only for the state.
const (
	stateFile   = "state.bin"
	metaFile    = "meta.json"
	metaSumFile = "meta.crc" // missing in the snapshots of earlier releases
)

const retainSnapshots = 2

// checkedSnapshots adds a checksum for the description of each snapshot, which has its index and
// the cluster's members. It stops the node if the newest snapshot turns out to be damaged, because
// Raft would otherwise try for ever to send it to a follower.
type checkedSnapshots struct {
	store  *raft.FileSnapshotStore
	dir    string
	length *lengthRecord
	fail   func(error)
	newest atomic.Pointer[string] // the ID of the newest snapshot; nil if there is none
}

// Create implements raft.SnapshotStore.
func (s *checkedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, transport raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.store.Create(version, index, term, configuration, configurationIndex, transport)
	if err != nil {
		return nil, err
	}
	return &checkedSink{SnapshotSink: sink, snapshots: s, index: index}, nil
}

// List implements raft.SnapshotStore.
func (s *checkedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	newest := s.newest.Load()
	list, err := s.store.List() // it omits snapshots whose description can't be read
	if newest != nil && !slices.ContainsFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == *newest }) {
		if _, content, err := s.Open(*newest); err == nil {
			_ = content.Close() // it was only read
		}
	}
	return list, err
}

// Open implements raft.SnapshotStore.
func (s *checkedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := s.open(id)
	var damage *Damage
	if newest := s.newest.Load(); errors.As(err, &damage) && newest != nil && *newest == id {
		s.fail(err)
	}
	return meta, content, err
}

// open reads and verifies a whole snapshot, and returns it from its beginning.
func (s *checkedSnapshots) open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.checkDescription(id); err != nil {
		return nil, nil, asDamage(filepath.Join(s.dir, id, metaFile), err)
	}
	meta, content, err := s.store.Open(id)
	return meta, content, asDamage(filepath.Join(s.dir, id, stateFile), err)
}

func (s *checkedSnapshots) checkDescription(id string) error {
	description, err := os.ReadFile(filepath.Join(s.dir, id, metaFile))
	if err != nil {
		return err
	}
	sum, err := os.ReadFile(filepath.Join(s.dir, id, metaSumFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case !matches(sum, description):
		return errChecksum
	}
	// Without a checksum, the name of the directory still confirms the most important fields.
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(description, &meta); err != nil {
		return err
	}
	if meta.ID != id || meta.Version != raft.SnapshotVersionMax || !strings.HasPrefix(id, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
		return errMalformed
	}
	return nil
}

// checkAll verifies every snapshot. It returns the index of the newest intact one, or 0, and the
// damage of the others by their ID.
func (s *checkedSnapshots) checkAll() (index uint64, damaged map[string]*Damage, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return 0, nil, err
	}
	damaged = make(map[string]*Damage)
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), ".tmp") {
			continue // Raft ignores these too
		}
		meta, content, err := s.open(e.Name())
		var damage *Damage
		switch {
		case errors.As(err, &damage):
			damaged[e.Name()] = damage
			continue
		case err != nil:
			return 0, nil, err
		}
		_ = content.Close() // it was only read
		if meta.Index >= index {
			index = meta.Index
			s.newest.Store(&meta.ID)
		}
	}
	return index, damaged, nil
}

// checkedSink is a snapshot that is being written.
type checkedSink struct {
	raft.SnapshotSink
	snapshots *checkedSnapshots
	index     uint64
	ended     bool
}

// Cancel implements raft.SnapshotSink.
func (k *checkedSink) Cancel() error {
	k.ended = true
	return k.SnapshotSink.Cancel()
}

// Close implements raft.SnapshotSink. Raft calls it twice.
func (k *checkedSink) Close() error {
	if k.ended {
		return nil
	}
	k.ended = true
	if err := k.SnapshotSink.Close(); err != nil {
		return err
	}
	s, dir := k.snapshots, filepath.Join(k.snapshots.dir, k.ID())
	description, err := os.ReadFile(filepath.Join(dir, metaFile))
	if err == nil {
		err = atomicfile.WriteSync(filepath.Join(dir, metaSumFile), checksum(description), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the checksum of snapshot %s: %w", k.ID(), err)
	}
	return s.length.update(func(n *length) {
		if k.index >= n.SnapshotIndex {
			n.SnapshotIndex = k.index
			s.newest.Store(new(k.ID()))
		}
	})
}
