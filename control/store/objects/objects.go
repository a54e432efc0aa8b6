// Package objects is the control node's use of the object store. Store says where the objects of a
// task are. A Monitor checks that the store works. On the leader, a Copier uploads the results that
// agents could not upload, and a Cleaner deletes the objects of tasks whose records are gone.
//
// A result has the random name of each stream, and a control node looks for that name only in the task's own folder.
// The node checks the SHA-256 of a whole download unless the request has a range. The clients of ECS always send a
// range and check the hash themselves, because hashing is the most expensive part of a download.
package objects

import (
	"cmp"
	"context"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/pki/seal"
	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// Config describes the object store with which a node starts. The zero value means that there is none.
type Config struct {
	Store objectstore.Store // the store at URL; nil: there is none
	URL   string            // with which agents open the same store
	// MaxResult is how many bytes a task may keep of each stream, and of its files. Zero means
	// task.DefaultMaxResult.
	MaxResult int64
	// Open opens the store at another URL. It must not use the network.
	Open func(url string) (objectstore.Store, error)
	// Seal encrypts the records of items.
	Seal *seal.Box
}

// State is the replicated state. It is implemented by *peer.Client.
type State interface {
	Snapshot() *state.Snapshot
	Leads() bool
	// Sync returns when the snapshot has everything that was committed before the call.
	Sync(ctx context.Context) error
	// Propose commits a command if this node leads, and Change does so on any node.
	Propose(ctx context.Context, cmd state.Command, what string) (state.Outcome, error)
	Change(ctx context.Context, cmd state.Command, what string) error
}

// Store is the cluster's part of the object store, which can be added, replaced and removed while the node
// runs. Its methods are safe for concurrent use. A nil Store answers like that of a cluster without an
// object store, and cannot be changed.
type Store struct {
	cfg      Config
	snapshot func() *state.Snapshot
	uploader *objectstore.Uploader
	memory   *shares.Pool // for the buffers of uploads
	// parts holds spare buffers for whole objects. The page faults of a new buffer cost more than filling it.
	parts sync.Pool

	mu        sync.Mutex
	setting   *setting
	maxResult int64
	fullUntil time.Time // see noteRefusal
}

// NewStore returns a Store. The callback returns the cluster's current state.
func NewStore(cfg Config, snapshot func() *state.Snapshot) *Store {
	s := &Store{cfg: cfg, snapshot: snapshot, uploader: objectstore.NewUploader(),
		setting: cfg.open(cfg.URL), maxResult: cfg.MaxResult,
		memory: shares.NewPool(allMemory), parts: sync.Pool{New: func() any { return new(wholePart) }}}
	s.uploader.Refused = s.noteRefusal
	return s
}

// Configure replaces Config.URL and Config.MaxResult. It does not block. A store that cannot be opened
// counts as one that fails.
func (s *Store) Configure(url string, maxResult int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.maxResult = maxResult
	if url != s.setting.url {
		close(s.setting.replaced)
		s.setting = s.cfg.open(url)
		s.fullUntil = time.Time{}
	}
}

func (s *Store) current() *setting {
	if s == nil {
		return new(setting)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.setting
}

// Configured reports whether the settings name an object store, which may not be Enabled yet.
func (s *Store) Configured() bool { return s.current().store != nil }

// Enabled reports whether the cluster uses an object store. It does so only once all control nodes
// understand the records that refer to it.
func (s *Store) Enabled() bool { return s.usable(s.current()) }

func (s *Store) usable(at *setting) bool {
	if at.store == nil {
		return false
	}
	sn := s.snapshot()
	return sn.Cluster() != "" && sn.LogVersion() >= state.LogVersionObjectStore
}

// awaitEnabled waits until the Store is enabled, or ctx ends. Once it is configured it polls, because a
// snapshot cannot be watched for the cluster's identity or its log version.
func (s *Store) awaitEnabled(ctx context.Context) (*setting, error) {
	for ctx.Err() == nil { // the waits below fail only with ctx.Err()
		switch at := s.current(); {
		case s.usable(at):
			return at, nil
		case at.store == nil:
			_ = wait.Signal(ctx, at.replaced)
		default:
			_ = wait.Sleep(ctx, 250*time.Millisecond)
		}
	}
	return nil, ctx.Err()
}

// Folder returns the folder of a task or batch. ok is false unless the Store is enabled.
func (s *Store) Folder(id task.ID) (folder objectstore.Folder, ok bool) {
	at := s.current()
	if !s.usable(at) {
		return objectstore.Folder{}, false
	}
	return folderIn(at.store, s.snapshot(), id), true
}

// URL returns the address of the store, or "" if there is none. It contains no credentials.
func (s *Store) URL() string {
	if at := s.current(); at.store != nil {
		return at.url
	}
	return ""
}

// MaxResult returns how many bytes a task may keep of each stream, and of its files.
func (s *Store) MaxResult() int64 {
	if !s.Enabled() {
		return task.MaxOutput
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.maxResult, task.DefaultMaxResult)
}
