package replica

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"ecs/internal/wait"
)

// parallelLog is a log to which the leader writes while its followers write the same
// entries. With Raft alone, the leader sends entries only after its own disk has them, so
// that a commit takes the time of two disk writes. That makes a task in a warm container
// about a tenth slower, which is the only reason to keep this type.
//
// While this node leads, StoreLogs returns before the entries are on disk, and Raft
// counts this node's copy from then on. A commit nevertheless needs a majority of disks:
// a follower's answer for an entry is passed on to Raft only after this node's own disk
// has the entry (see awaitDisk), and every majority contains a follower. That argument
// fails for a leader that is the only voter, or that may become it by a configuration change,
// so in those cases entries are written first.
// A crash loses only entries that nobody was told about.
type parallelLog struct {
	raft.LogStore             // the log on disk
	leads         func() bool // whether this node leads other voters
	fail          func(error) // stops the node after an error, because Raft relies on the entries
	wake          chan struct{}
	progress      signal // fires after each write, or after an error

	mu struct {
		sync.Mutex
		waiting []*raft.Log // to be written, by index, without gaps; the first may be in progress
		failed  error
	}
}

func newParallelLog(log raft.LogStore, leads func() bool, fail func(error)) *parallelLog {
	return &parallelLog{LogStore: log, leads: leads, fail: fail, wake: make(chan struct{}, 1)}
}

// run writes entries until ctx ends and none is left, or until an error.
func (a *parallelLog) run(ctx context.Context) {
	for {
		batch := a.unwritten()
		if len(batch) == 0 {
			select {
			case <-a.wake:
				// Let the goroutines that send the entries to followers run first: the
				// disk write blocks a thread, and with a single CPU they would wait for
				// it.
				runtime.Gosched()
				continue
			case <-ctx.Done():
				if batch = a.unwritten(); len(batch) == 0 {
					return
				}
			}
		}
		err := a.LogStore.StoreLogs(batch)
		a.mu.Lock()
		if err == nil {
			if a.mu.waiting = a.mu.waiting[len(batch):]; len(a.mu.waiting) == 0 {
				a.mu.waiting = nil // free the memory
			}
		} else {
			a.mu.failed = fmt.Errorf("write entries %d to %d: %w", batch[0].Index, batch[len(batch)-1].Index, err)
		}
		err = a.mu.failed
		a.mu.Unlock()
		a.progress.fire()
		if err != nil {
			a.fail(err)
			return
		}
	}
}

// unwritten returns all waiting entries. The caller must only read the slice.
func (a *parallelLog) unwritten() []*raft.Log {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.waiting[:len(a.mu.waiting):len(a.mu.waiting)]
}

// IsMonotonic implements raft.MonotonicLogStore for logs that do.
func (a *parallelLog) IsMonotonic() bool { return isMonotonic(a.LogStore) }

// StoreLog implements raft.LogStore.
func (a *parallelLog) StoreLog(entry *raft.Log) error { return a.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. Raft calls it from one goroutine.
func (a *parallelLog) StoreLogs(entries []*raft.Log) error {
	if a.leads() && !hasConfiguration(entries) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.mu.failed != nil {
			return a.mu.failed
		}
		a.mu.waiting = append(a.mu.waiting, entries...)
		wait.Notify(a.wake)
		return nil
	}
	if err := a.drain(); err != nil {
		return err
	}
	return a.LogStore.StoreLogs(entries)
}

func hasConfiguration(entries []*raft.Log) bool {
	return slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration })
}

// drain waits until all entries that wait now are on disk.
func (a *parallelLog) drain() error {
	a.mu.Lock()
	last := uint64(0)
	if n := len(a.mu.waiting); n > 0 {
		last = a.mu.waiting[n-1].Index
	}
	a.mu.Unlock()
	return a.awaitDisk(last, nil)
}

// awaitDisk waits until this node's disk has the given entry, which must be in the log,
// or until closing closes, if it is not nil.
func (a *parallelLog) awaitDisk(index uint64, closing <-chan struct{}) error {
	for {
		written := a.progress.wait()
		a.mu.Lock()
		first, err := uint64(0), a.mu.failed
		if len(a.mu.waiting) > 0 {
			first = a.mu.waiting[0].Index
		}
		a.mu.Unlock()
		switch {
		case first == 0 || first > index:
			return nil
		case err != nil:
			return err
		}
		select {
		case <-written:
		case <-closing:
			return raft.ErrRaftShutdown
		}
	}
}

// GetLog implements raft.LogStore.
func (a *parallelLog) GetLog(index uint64, entry *raft.Log) error {
	a.mu.Lock()
	if n := len(a.mu.waiting); n > 0 && index >= a.mu.waiting[0].Index && index <= a.mu.waiting[n-1].Index {
		*entry = *a.mu.waiting[index-a.mu.waiting[0].Index]
		a.mu.Unlock()
		return nil
	}
	a.mu.Unlock()
	return a.LogStore.GetLog(index, entry)
}

// FirstIndex implements raft.LogStore.
func (a *parallelLog) FirstIndex() (uint64, error) {
	a.mu.Lock()
	waiting := a.mu.waiting
	a.mu.Unlock()
	first, err := a.LogStore.FirstIndex()
	if err == nil && first == 0 && len(waiting) > 0 {
		first = waiting[0].Index
	}
	return first, err
}

// LastIndex implements raft.LogStore.
func (a *parallelLog) LastIndex() (uint64, error) {
	a.mu.Lock()
	waiting := a.mu.waiting
	a.mu.Unlock()
	if n := len(waiting); n > 0 {
		return waiting[n-1].Index, nil
	}
	return a.LogStore.LastIndex()
}

// DeleteRange implements raft.LogStore. It deletes the newest entries, or the oldest
// while others are being stored.
func (a *parallelLog) DeleteRange(from, to uint64) error {
	if err := a.awaitDisk(to, nil); err != nil {
		return err
	}
	return a.LogStore.DeleteRange(from, to)
}
