package objects

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// AwaitsSweep reports whether the cluster keeps the objects that it does not know, because it was restored
// or recovered and no operator has called for a sweep since. They may be the results of tasks that are newer
// than the backup, and a cluster that knows them may still run.
func (s *Store) AwaitsSweep() bool { return s.Enabled() && awaitsSweep(s.snapshot()) }

func awaitsSweep(sn *state.Snapshot) bool {
	return sn.Recovery() != "" && sn.StoreNotes().Swept != sn.Recovery()
}

// Unknown returns how many folders in the store belong to no task or batch of the cluster.
func (c *Cleaner) Unknown(ctx context.Context) (int, error) {
	unknown, _, err := c.list(ctx, c.store.current().store)
	return len(unknown), err
}

// Sweep deletes those folders for an operator, and returns their number. It also lets the leader delete
// such folders from now on. Any control node can do it, and it can be repeated.
func (c *Cleaner) Sweep(ctx context.Context) (int, error) {
	store := c.store.current().store
	unknown, _, err := c.list(ctx, store)
	if err != nil {
		return 0, err
	}
	if sn := c.state.Snapshot(); c.store.AwaitsSweep() {
		if sn.LogVersion() < state.LogVersionCopies {
			return 0, state.ErrLogVersionPending("a sweep of the object store")
		}
		if err := c.state.Change(ctx, state.NoteStore{Swept: sn.Recovery()}, "allow sweeps of the object store"); err != nil {
			return 0, err
		}
	}
	left, err := c.deleteFolders(ctx, store, unknown)
	return len(unknown) - len(left), err
}

// list returns the folders without a record, and the names of test objects. store may be nil.
func (c *Cleaner) list(ctx context.Context, store objectstore.Store) (unknown []task.ID, tests []string, err error) {
	if store == nil {
		return nil, nil, nil
	}
	dir := dirOf(c.state.Snapshot())
	for name, err := range (limited{store}).List(ctx, dir) {
		if err != nil {
			return nil, nil, fmt.Errorf("list the object store: %w", err)
		}
		if strings.HasPrefix(name, testObject+"-") {
			tests = append(tests, dir+name)
		} else if id, folder := strings.CutSuffix(name, "/"); folder && !c.knows(task.ID(id)) {
			unknown = append(unknown, task.ID(id))
		}
	}
	// This node may not know the newest tasks. A task is committed before its first object is written, so
	// the state has it after this call.
	if err := c.state.Sync(ctx); err != nil {
		return nil, nil, err
	}
	return slices.DeleteFunc(unknown, c.knows), tests, nil
}
