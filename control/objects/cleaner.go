package objects

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// sweepEvery is how often the leader lists the store to find what it has missed, such as the objects of
	// an agent that was cut off. After an error the next sweep comes after a growing pause.
	sweepEvery = time.Hour
	firstRetry = 5 * time.Second
	// deletesAtOnce is how many folders are deleted at the same time.
	deletesAtOnce = 16
	// maxQueued limits the folders that wait for their deletion. A sweep finds the others.
	maxQueued = 100_000
	// requestWithin limits a deletion, and the wait for the next part of a list.
	requestWithin = 30 * time.Second
)

// Cleaner deletes the objects of tasks and batches whose records are gone.
type Cleaner struct {
	store *Store
	state State
	log   *slog.Logger
	wake  chan struct{} // one slot: queued is not empty

	mu      sync.Mutex
	leading bool
	queued  []task.ID
}

// NewCleaner returns a Cleaner for store, which may be nil.
func NewCleaner(store *Store, s State, log *slog.Logger) *Cleaner {
	return &Cleaner{store: store, state: s, log: log, wake: make(chan struct{}, 1)}
}

// Applied notes the records that the log entry of sn has deleted. It does not block.
func (c *Cleaner) Applied(sn *state.Snapshot) {
	if len(sn.Forgotten()) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leading && len(c.queued) < maxQueued {
		c.queued = append(c.queued, sn.Forgotten()...)
		wait.Notify(c.wake)
	}
}

// take returns the queue and empties it. Later records are queued only while leading.
func (c *Cleaner) take(leading bool) []task.ID {
	c.mu.Lock()
	defer c.mu.Unlock()
	ids := c.queued
	c.leading, c.queued = leading, nil
	return ids
}

// Lead deletes objects until ctx ends. It begins with a sweep, because an earlier leader may not have
// finished.
func (c *Cleaner) Lead(ctx context.Context) error {
	if c.store == nil {
		return nil
	}
	if err := c.store.awaitEnabled(ctx); err != nil {
		return err
	}
	c.take(true)
	defer c.take(false)
	pauses := wait.Backoff{First: firstRetry, Longest: time.Minute}
	for nextSweep := time.Now(); ; {
		var err error
		if ids := c.take(true); time.Until(nextSweep) > 0 && len(ids) < maxQueued {
			err = c.deleteFolders(ctx, ids)
		} else {
			err, nextSweep = c.sweep(ctx), time.Now().Add(sweepEvery)
		}
		if err == nil {
			pauses.Reset()
			_ = wait.Either(ctx, time.Until(nextSweep), c.wake, nil) // ctx is checked below
		} else if ctx.Err() == nil {
			c.log.Warn("could not delete objects that are no longer needed, retrying", "err", err)
			nextSweep = time.Now()
			_ = pauses.Wait(ctx)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// sweep deletes the folders of all unknown tasks and batches, and test objects that were left behind.
func (c *Cleaner) sweep(ctx context.Context) error {
	store := limited{c.store.cfg.Store}
	var unknown []task.ID
	var tests []string
	for name, err := range store.List(ctx, c.store.dir()) {
		if err != nil {
			return fmt.Errorf("list the object store: %w", err)
		}
		if id, folder := strings.CutSuffix(name, "/"); folder && !known(c.state.Snapshot(), task.ID(id)) {
			unknown = append(unknown, task.ID(id))
		} else if !folder && strings.HasPrefix(name, testObject+"-") {
			tests = append(tests, name)
		}
	}
	// This node may no longer lead, and then does not know the newest tasks. A task is committed before its
	// first object is written, so the state has it after this call.
	if err := c.state.Sync(ctx); err != nil {
		return err
	}
	if err := c.deleteFolders(ctx, unknown); err != nil || len(tests) == 0 {
		return err
	}
	if err := wait.Sleep(ctx, checkWithin); err != nil { // the check that wrote one may still be in progress
		return err
	}
	for _, name := range tests {
		if err := store.Delete(ctx, c.store.dir()+name); err != nil {
			return fmt.Errorf("delete a test object: %w", err)
		}
	}
	return nil
}

func known(sn *state.Snapshot, id task.ID) bool { return sn.Task(id) != nil || sn.Batch(id) != nil }

// deleteFolders deletes the folders of those tasks and batches that have no record.
func (c *Cleaner) deleteFolders(ctx context.Context, ids []task.ID) error {
	deletes, ctx := errgroup.WithContext(ctx)
	deletes.SetLimit(deletesAtOnce)
	for _, id := range ids {
		if ctx.Err() != nil {
			break
		}
		if known(c.state.Snapshot(), id) {
			continue
		}
		deletes.Go(func() error {
			folder := objectstore.Folder{Store: limited{c.store.cfg.Store}, Path: c.store.dir() + string(id)}
			n, err := folder.Delete(ctx)
			c.log.Debug("objects deleted", "task", id, "objects", n)
			return err
		})
	}
	return deletes.Wait()
}
