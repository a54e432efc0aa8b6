package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"syscall"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/raft"

	"ecs/control/replica/storage"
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

// cachedEntries is how many of the newest entries are kept in memory (at most 32
// MiB). They are read again for each follower and for applying them.
const cachedEntries = 64

func storesOf(s *storage.Stores) *Stores {
	return &Stores{Log: s.Log, Stable: s.Stable, Snapshots: s.Snapshots}
}

// openStopped locks dir and opens the stores of a control node that does not run.
func openStopped(dir string, log *slog.Logger) (s *Stores, closeStores func() error, err error) {
	locked, err := storage.Lock(dir, storage.Options{Log: log, RaftLog: newHCLogger(log)})
	if err != nil {
		return nil, nil, err
	}
	opened, err := locked.Open()
	if err != nil {
		return nil, nil, errors.Join(err, locked.Unlock())
	}
	return storesOf(opened), func() error { return errors.Join(opened.Close(), locked.Unlock()) }, nil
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

// guardedLog stops the node after a permanent error of the log. Raft alone would start
// elections again and again.
type guardedLog struct {
	raft.LogStore
	metrics *metrics.Metrics
	fail    func(error)
}

// IsMonotonic implements raft.MonotonicLogStore for logs that do.
func (g *guardedLog) IsMonotonic() bool { return isMonotonic(g.LogStore) }

// isMonotonic reports whether a log refuses gaps, so that Raft has to empty it after a snapshot.
func isMonotonic(log raft.LogStore) bool {
	m, ok := log.(raft.MonotonicLogStore)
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

// afterSnapshot yields the data of the commands that follow the newest snapshot. It ends at the first error, which Raft
// reports when it reads the same entries at its start.
func (s *Stores) afterSnapshot(yield func([]byte) bool) {
	next, err := s.Log.FirstIndex()
	if err != nil {
		return
	}
	if newest, _ := s.Snapshots.List(); len(newest) > 0 {
		next = max(next, newest[0].Index+1)
	}
	last, err := s.Log.LastIndex()
	for ; err == nil && next > 0 && next <= last; next++ {
		var entry raft.Log
		err = s.Log.GetLog(next, &entry)
		if err == nil && entry.Type == raft.LogCommand && !yield(entry.Data) {
			return
		}
	}
}
