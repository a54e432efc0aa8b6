package objects

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// sweepEvery is how often the leader lists the store to find what it has missed, such as the objects of
	// an agent that was cut off.
	sweepEvery = time.Hour
	// What has failed is tried again after a pause that grows from firstRetry to longestRetry.
	firstRetry = 5 * time.Second
	// deletesAtOnce is how many folders are deleted at the same time.
	deletesAtOnce = 16
	// maxQueued limits the folders that wait for their deletion. A sweep finds the others.
	maxQueued = 100_000
	// requestWithin limits a deletion, and the wait for the next part of a list.
	requestWithin = 30 * time.Second
)

// Cleaner deletes the objects of tasks, batches and stored images whose records are gone, unless a backup needs them.
type Cleaner struct {
	store *Store
	state State
	log   *slog.Logger
	wake  chan struct{} // one slot: queued is not empty

	mu      sync.Mutex
	leading bool
	queued  []task.ID
}

// NewCleaner returns a Cleaner for store.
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

// take returns the queue and empties it. The argument sets whether Applied adds to the queue from now on.
func (c *Cleaner) take(leading bool) []task.ID {
	c.mu.Lock()
	defer c.mu.Unlock()
	ids := c.queued
	c.leading, c.queued = leading, nil
	return ids
}

// Lead deletes objects until ctx ends.
func (c *Cleaner) Lead(ctx context.Context) error {
	for {
		at, err := c.store.awaitEnabled(ctx)
		if err != nil {
			return err
		}
		c.clean(ctx, at)
	}
}

// clean deletes objects until ctx ends or the store is replaced. It begins with a sweep, because an earlier
// leader may not have finished. Folders that cannot be deleted do not delay the others.
func (c *Cleaner) clean(ctx context.Context, at *setting) {
	c.take(true)
	defer c.take(false)
	var left []task.ID // could not be deleted
	var nextSweep, nextRetry time.Time
	listPauses := wait.Backoff{First: firstRetry, Longest: time.Minute}
	retryPauses := wait.Backoff{First: firstRetry, Longest: longestRetry}
	for ctx.Err() == nil && !wait.IsClosed(at.replaced) {
		ids := c.take(true)
		var tests []string
		if time.Until(nextSweep) <= 0 || len(ids) >= maxQueued {
			unknown, found, err := c.findMissed(ctx, at.store)
			if c.warn(ctx, err); err != nil {
				nextSweep = time.Now().Add(listPauses.Next())
			} else {
				ids, tests, nextSweep = append(ids, unknown...), found, time.Now().Add(sweepEvery)
				listPauses.Reset()
			}
		}
		retries := len(left) == 0 || time.Until(nextRetry) <= 0
		if retries {
			ids, left = append(ids, left...), nil
		}
		slices.Sort(ids)
		failed, err := c.deleteFolders(ctx, at.store, slices.Compact(ids))
		c.warn(ctx, cmp.Or(err, deleteTests(ctx, at.store, tests)))
		if left = append(left, failed[:min(len(failed), maxQueued-len(left))]...); len(left) == 0 {
			nextRetry = nextSweep
			retryPauses.Reset()
		} else if retries {
			nextRetry = time.Now().Add(retryPauses.Next())
		}
		_ = wait.Either(ctx, min(time.Until(nextSweep), time.Until(nextRetry)), c.wake, at.replaced) // the loop checks ctx
	}
}

func (c *Cleaner) warn(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		c.log.Warn("could not delete objects that are no longer needed, retrying", "err", err)
	}
}

// findMissed is like list, but finds nothing while the deletion needs an operator's permission.
func (c *Cleaner) findMissed(ctx context.Context, store objectstore.Store) (unknown []task.ID, tests []string, err error) {
	if err := markRecovery(ctx, store, c.state.Snapshot()); err != nil {
		return nil, nil, err
	}
	if err := c.state.Sync(ctx); err != nil || awaitsSweep(c.state.Snapshot()) {
		return nil, nil, err
	}
	return c.list(ctx, store)
}

// deleteTests deletes the objects and folders that checks have left behind, and returns the first error.
func deleteTests(ctx context.Context, store objectstore.Store, names []string) (first error) {
	if len(names) == 0 {
		return nil
	}
	if err := wait.Sleep(ctx, checkWithin); err != nil { // the check that wrote one may still be in progress
		return err
	}
	for _, name := range names {
		var err error
		if path, folder := strings.CutSuffix(name, "/"); folder {
			_, err = objectstore.Folder{Store: limited{store}, Path: path}.Delete(ctx)
		} else {
			err = limited{store}.Delete(ctx, name)
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (c *Cleaner) knows(id task.ID) bool {
	sn := c.state.Snapshot()
	if sn.Task(id) != nil || sn.BatchOrInput(id) != nil || sn.Images().BlobByID(string(id)) != nil || sn.Held(id) || id == backupfile.CatalogFolder {
		return true
	}
	b, _ := sn.MovedItem(id)
	return b != nil
}

// deleteItems finds the folders of a deleted batch's items by their prefix, and deletes them. It lists the store, because Snapshot.Forgotten
// omits the items whose records had moved to the store.
func (c *Cleaner) deleteItems(ctx context.Context, store objectstore.Store, prefix task.ID) error {
	var ids []task.ID
	for name, err := range (limited{store}).List(ctx, dirOf(c.state.Snapshot())) {
		if err != nil {
			return fmt.Errorf("list the object store: %w", err)
		}
		if id, folder := strings.CutSuffix(name, "/"); folder && strings.HasPrefix(id, string(prefix)) && task.ID(id) != prefix {
			ids = append(ids, task.ID(id))
		}
	}
	_, err := c.deleteFolders(ctx, store, ids)
	return err
}

// deleteFolder deletes what an entry of state.Snapshot.Forgotten stands for.
func (c *Cleaner) deleteFolder(ctx context.Context, store objectstore.Store, id task.ID) error {
	if len(id) > state.BatchIDLength && id == state.ItemsOf(id[:state.BatchIDLength]) {
		return c.deleteItems(ctx, store, id)
	}
	n, err := folderIn(limited{store}, c.state.Snapshot(), id).Delete(ctx)
	c.log.Debug("objects deleted", "task", id, "objects", n)
	return err
}

// deleteFolders deletes the folders of those tasks and batches that have no record. It tries all of them,
// and returns those that are left.
func (c *Cleaner) deleteFolders(ctx context.Context, store objectstore.Store, ids []task.ID) (left []task.ID, err error) {
	var deletes errgroup.Group
	deletes.SetLimit(deletesAtOnce)
	done := make([]bool, len(ids))
	for i, id := range ids {
		if ctx.Err() != nil {
			break
		}
		if done[i] = c.knows(id); done[i] {
			continue
		}
		deletes.Go(func() error {
			err := c.deleteFolder(ctx, store, id)
			done[i] = err == nil
			return err
		})
	}
	if err = cmp.Or(deletes.Wait(), ctx.Err()); err == nil {
		return nil, nil
	}
	for i, id := range ids {
		if !done[i] {
			left = append(left, id)
		}
	}
	return left, fmt.Errorf("%d of %d folders could not be deleted: %w", len(left), len(ids), err)
}
