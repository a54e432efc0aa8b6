package objects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// AwaitsSweep reports whether the deletion of unknown objects is on hold, because the cluster was restored or recovered and no operator has
// requested a sweep since. Such objects may be results that are newer than the backup, and the cluster that wrote them may still be running.
func (s *Store) AwaitsSweep() bool { return s.Enabled() && awaitsSweep(s.snapshot()) }

func awaitsSweep(sn *state.Snapshot) bool {
	return sn.Recovery() != "" && sn.StoreNotes().Swept != sn.Recovery()
}

// Unknown returns how many folders in the store belong to no task or batch of the cluster.
func (c *Cleaner) Unknown(ctx context.Context) (int, error) {
	unknown, _, err := c.list(ctx, c.store.current().store)
	return len(unknown), err
}

// Sweep deletes the folders that Unknown counts, at an operator's request, and returns their number. It also lets the leader delete such
// folders from now on. It works on any control node, and can be repeated.
func (c *Cleaner) Sweep(ctx context.Context) (int, error) {
	if sn := c.state.Snapshot(); c.store.AwaitsSweep() && sn.CopyOf() == "" && !hasAgents(sn) {
		return 0, &task.Error{Code: task.CodeStale, Message: "no agent has joined this cluster since it was restored, so the earlier cluster may still run " +
			"and need these objects: wait for the agents, or add one"}
	}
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

func hasAgents(sn *state.Snapshot) bool {
	for n := range sn.Nodes() {
		if sn.RegisteredSinceRecovery(n.ID) {
			return true
		}
	}
	return false
}

// recoveryMark is the name prefix of a marker object that a restored or recovered cluster writes to its directory. The recovery ID follows,
// and such IDs sort by time. Without the marker, control nodes that return with data from before the recovery would delete all newer results
// before gossip tells them of the recovery.
const recoveryMark = "recovery-"

// markRecovery writes the marker object (see recoveryMark), unless it exists, or the cluster is a copy or was never recovered.
func markRecovery(ctx context.Context, store objectstore.Store, sn *state.Snapshot) error {
	if sn.Recovery() == "" || sn.CopyOf() != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()
	name := dirOf(sn) + recoveryMark + sn.Recovery()
	// A full store refuses to write even an object that it has, and it needs the sweep that follows.
	err := compare(ctx, store, name, []byte(sn.Recovery()))
	if err != nil {
		err = store.Create(ctx, name, []byte(sn.Recovery()))
	}
	if err != nil && !errors.Is(err, objectstore.ErrExists) {
		return fmt.Errorf("mark the recovery in the object store: %w", err)
	}
	return nil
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
		if id, ok := strings.CutPrefix(name, recoveryMark); ok && id > c.state.Snapshot().Recovery() {
			return nil, nil, fmt.Errorf("unknown objects are kept, because a cluster that was restored from this one has used the store; "+
				"if that cluster is gone, delete the object %s", dir+name)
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
