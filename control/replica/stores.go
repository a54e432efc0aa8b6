package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"golang.org/x/sys/unix"

	"ecs/control/state"
)

// Stores hold Raft's persistent data: the log, its term and vote, and snapshots of the
// state.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
}

// MemStores returns stores in memory, for tests. Pass the same Stores to the next Node to
// simulate a restart.
func MemStores() *Stores {
	both := raft.NewInmemStore()
	return &Stores{Log: both, Stable: both, Snapshots: raft.NewInmemSnapshotStore()}
}

const (
	// minFree is how many bytes must be free on the disk at start: a segment of the log,
	// as much again for a snapshot, and a reserve.
	minFree         = 256 << 20
	retainSnapshots = 2
	// cachedEntries is how many of the newest entries are kept in memory (at most 32
	// MiB). They are read again for each follower and for applying them.
	cachedEntries = 64
)

// openStores returns the stores of a node that is about to run: those in cfg.Dir, or
// cfg.Stores. closeStores closes what was opened here.
func openStores(cfg *Config) (s *Stores, closeStores func() error, err error) {
	if cfg.Stores != nil {
		return new(*cfg.Stores), func() error { return nil }, nil
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, nil, fmt.Errorf("create the log's directory: %w", err)
	}
	if err := checkFreeSpace(cfg.Dir); err != nil {
		return nil, nil, err
	}
	return openDir(cfg.Dir, cfg.Logger)
}

// openDir locks dir and opens the stores in it, which it creates if they are missing.
func openDir(dir string, logTo *slog.Logger) (s *Stores, closeStores func() error, err error) {
	logDir := filepath.Join(dir, "wal")
	if err := os.MkdirAll(logDir, 0o700); err != nil {
		return nil, nil, fmt.Errorf("create the log's directory: %w", err)
	}
	unlock, err := lockDir(dir)
	if err != nil {
		return nil, nil, err
	}
	logger := newHCLogger(logTo)
	log, err := wal.Open(logDir, wal.WithLogger(logger))
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open %s: %w", logDir, err), unlock())
	}
	closeStores = func() error { return errors.Join(log.Close(), unlock()) }
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(dir, retainSnapshots, logger)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open the snapshots in %s: %w", dir, err), closeStores())
	}
	return &Stores{Log: log, Stable: log, Snapshots: snapshots}, closeStores, nil
}

// restoreSnapshot replaces the state in store by that of a stored snapshot.
func (s *Stores) restoreSnapshot(id string, store *state.Store) (*raft.SnapshotMeta, error) {
	meta, source, err := s.Snapshots.Open(id)
	if err != nil {
		return nil, err
	}
	return meta, errors.Join(store.Restore(source), source.Close())
}

// dropOutdatedLog deletes a log that ends before the newest snapshot, because new entries
// could not follow it. This happens if the process ended just after it received a
// snapshot, or if Recover was interrupted after it wrote one; that recovery is then
// complete.
func (s *Stores) dropOutdatedLog(log *slog.Logger) error {
	list, errList := s.Snapshots.List() // the newest first
	first, errFirst := s.Log.FirstIndex()
	last, errLast := s.Log.LastIndex()
	if err := errors.Join(errList, errFirst, errLast); err != nil {
		return fmt.Errorf("compare the log with the snapshots: %w", err)
	}
	if len(list) == 0 || last == 0 || last >= list[0].Index {
		return nil
	}
	if _, err := s.restoreSnapshot(list[0].ID, state.NewStore(state.Limits{})); err != nil {
		log.Warn("the newest snapshot can't be read, so the log is kept", "snapshot", list[0].ID, "err", err)
		return nil
	}
	log.Warn("deleting the log, because it ends before the newest snapshot", "last", last, "snapshot", list[0].Index)
	if err := s.Log.DeleteRange(first, last); err != nil {
		return fmt.Errorf("delete a log that ends before the newest snapshot: %w", err)
	}
	return nil
}

func checkFreeSpace(dir string) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return fmt.Errorf("read the free space in %s: %w", dir, err)
	}
	if free := stat.Bavail * uint64(stat.Bsize); free < minFree {
		return fmt.Errorf("%s has %d MiB free, but at least %d MiB are needed", dir, free>>20, minFree>>20)
	}
	return nil
}

var errLocked = errors.New("another process uses this directory")

// lockDir prevents a second process from using dir. Without it, that process would wait
// silently for the log's own lock.
func lockDir(dir string) (unlock func() error, err error) {
	path := filepath.Join(dir, "lock")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the lock file: %w", err)
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = errLocked
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return f.Close, nil // closing unlocks
}

// guardedLog stops the node after a permanent error of the log. Raft alone would start
// elections again and again.
type guardedLog struct {
	raft.LogStore
	metrics *metrics.Metrics
	fail    func(error)
}

// IsMonotonic implements raft.MonotonicLogStore for logs that do.
func (g *guardedLog) IsMonotonic() bool {
	m, ok := g.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (g *guardedLog) StoreLog(entry *raft.Log) error { return g.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (g *guardedLog) StoreLogs(entries []*raft.Log) error {
	defer g.metrics.MeasureSince([]string{"replica", "log", "write"}, time.Now())
	return g.check("write to", g.LogStore.StoreLogs(entries))
}

// DeleteRange implements raft.LogStore.
func (g *guardedLog) DeleteRange(from, to uint64) error {
	return g.check("trim", g.LogStore.DeleteRange(from, to))
}

func (g *guardedLog) check(what string, err error) error {
	if diskBroken(err) {
		g.fail(fmt.Errorf("%s the log: %w", what, err))
	}
	return err
}

// diskBroken reports whether an error is permanent, so that retries are useless.
func diskBroken(err error) bool {
	for _, errno := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.EROFS, fs.ErrPermission} {
		if errors.Is(err, errno) {
			return true
		}
	}
	return false
}
