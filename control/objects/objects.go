// Package objects is the control node's use of the object store. Store says where the objects of a
// task are. A Monitor checks that the store works. On the leader, a Copier uploads the results that
// agents could not upload, and a Cleaner deletes the objects of tasks whose records are gone.
package objects

import (
	"context"
	"time"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// Config describes the cluster's object store. The zero value means that there is none.
type Config struct {
	Store objectstore.Store
	URL   string // with which agents open the same store
	// MaxResult is how many bytes a task may keep of each stream, and of its files. Zero means
	// task.DefaultMaxResult.
	MaxResult int64
}

// Store is the cluster's part of the object store. Its methods are safe for concurrent use. A nil
// Store behaves like that of a cluster without an object store.
type Store struct {
	cfg      Config
	snapshot func() *state.Snapshot
	uploader *objectstore.Uploader
}

// NewStore returns the Store of the cluster whose state snapshot returns, or nil if it has none.
func NewStore(cfg Config, snapshot func() *state.Snapshot) *Store {
	if cfg.Store == nil {
		return nil
	}
	if cfg.MaxResult == 0 {
		cfg.MaxResult = task.DefaultMaxResult
	}
	return &Store{cfg: cfg, snapshot: snapshot, uploader: objectstore.NewUploader()}
}

// Enabled reports whether the cluster uses an object store. It does so only once all control nodes
// understand the records that refer to it.
func (s *Store) Enabled() bool {
	if s == nil {
		return false
	}
	sn := s.snapshot()
	return sn.Cluster() != "" && sn.LogVersion() >= state.LogVersionObjectStore
}

// awaitEnabled waits until the Store is enabled, or ctx ends. It polls, because a snapshot cannot be watched
// for the cluster's identity or its log version.
func (s *Store) awaitEnabled(ctx context.Context) error {
	for !s.Enabled() {
		if err := wait.Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// Folder returns the folder of a task or batch. ok is false unless the Store is enabled.
func (s *Store) Folder(id task.ID) (folder objectstore.Folder, ok bool) {
	if !s.Enabled() {
		return objectstore.Folder{}, false
	}
	return objectstore.Folder{Store: s.cfg.Store, Path: s.dir() + string(id)}, true
}

// dir is the directory of the cluster. Its name is the cluster's unique identity, so that clusters
// can share a bucket without deleting each other's objects.
func (s *Store) dir() string { return s.snapshot().Cluster() + "/" }

// URL returns the address of the store, or "" if there is none. It contains no credentials.
func (s *Store) URL() string {
	if s == nil {
		return ""
	}
	return s.cfg.URL
}

// MaxResult returns how many bytes a task may keep of each stream, and of its files.
func (s *Store) MaxResult() int64 {
	if !s.Enabled() {
		return task.MaxOutput
	}
	return s.cfg.MaxResult
}

// Uploader returns the Uploader that all uploads of this control node share. The Store must not be nil.
func (s *Store) Uploader() *objectstore.Uploader { return s.uploader }
