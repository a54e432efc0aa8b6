package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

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

// openStores opens the stores in Dir, or uses those in the configuration. closeStores
// closes what was opened here.
func (n *Node) openStores() (s *Stores, closeStores func() error, err error) {
	if n.cfg.Stores != nil {
		s = n.cfg.Stores
		return &Stores{Log: n.guard(s.Log), Stable: s.Stable, Snapshots: s.Snapshots}, func() error { return nil }, nil
	}
	logDir := filepath.Join(n.cfg.Dir, "wal")
	if err := os.MkdirAll(logDir, 0o700); err != nil {
		return nil, nil, fmt.Errorf("create the log's directory: %w", err)
	}
	if err := checkFreeSpace(n.cfg.Dir); err != nil {
		return nil, nil, err
	}
	logger := newHCLogger(n.cfg.Logger)
	unlock, err := lockDir(n.cfg.Dir)
	if err != nil {
		return nil, nil, err
	}
	log, err := wal.Open(logDir, wal.WithLogger(logger))
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open %s: %w", logDir, err), unlock())
	}
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(n.cfg.Dir, retainSnapshots, logger)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open the snapshots in %s: %w", n.cfg.Dir, err), log.Close(), unlock())
	}
	closeStores = func() error { return errors.Join(log.Close(), unlock()) }
	cached, err := raft.NewLogCache(cachedEntries, n.guard(log))
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("cache the log: %w", err), closeStores())
	}
	return &Stores{Log: cached, Stable: log, Snapshots: snapshots}, closeStores, nil
}

// dropOutdatedLog deletes a log that ends before the newest snapshot, because new entries
// could not follow it. This happens if the process ended just after it received a
// snapshot, or if Recover was interrupted after it wrote one; that recovery is then
// complete.
func (n *Node) dropOutdatedLog(s *Stores) error {
	list, errList := s.Snapshots.List() // the newest first
	first, errFirst := s.Log.FirstIndex()
	last, errLast := s.Log.LastIndex()
	if err := errors.Join(errList, errFirst, errLast); err != nil {
		return fmt.Errorf("compare the log with the snapshots: %w", err)
	}
	if len(list) == 0 || last == 0 || last >= list[0].Index {
		return nil
	}
	_, source, err := s.Snapshots.Open(list[0].ID)
	if err == nil {
		err = errors.Join(state.NewStore(state.Limits{}).Restore(source), source.Close())
	}
	if err != nil {
		n.cfg.Logger.Warn("the newest snapshot can't be read, so the log is kept", "snapshot", list[0].ID, "err", err)
		return nil
	}
	n.cfg.Logger.Warn("deleting the log, because it ends before the newest snapshot", "last", last, "snapshot", list[0].Index)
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
		err = errors.New("another process uses this directory")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return f.Close, nil // closing unlocks
}

// guard returns the log with a check of its errors: a permanent one stops the node. Raft
// alone would start elections again and again.
func (n *Node) guard(log raft.LogStore) *guardedLog { return &guardedLog{LogStore: log, node: n} }

type guardedLog struct {
	raft.LogStore
	node *Node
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
	defer g.node.cfg.Metrics.MeasureSince([]string{"replica", "log", "write"}, time.Now())
	return g.check("write to", g.LogStore.StoreLogs(entries))
}

// DeleteRange implements raft.LogStore.
func (g *guardedLog) DeleteRange(from, to uint64) error {
	return g.check("trim", g.LogStore.DeleteRange(from, to))
}

func (g *guardedLog) check(what string, err error) error {
	if diskBroken(err) {
		g.node.fail(fmt.Errorf("%s the log: %w", what, err))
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
