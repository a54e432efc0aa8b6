package objects

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/wait"
)

// If the store is a shared file system, the cluster's directory in it proves to each node that the share is mounted. So only one node
// creates the directory, and only once. Otherwise a node without the mount would create it on its local disk.

const (
	// leaderWithin is how long another node waits for the leader to make the directory, and lookEvery how
	// often it looks.
	leaderWithin = 3 * time.Second
	lookEvery    = 100 * time.Millisecond
)

// preparedNote returns the value of StoreNotes.Prepared that means that the directory exists. The value includes the cluster's ID, because a
// cluster that was restored as a copy inherits the notes of the original.
func preparedNote(at *setting, sn *state.Snapshot) string { return sn.Cluster() + " " + at.url }

// isNew reports whether the cluster's directory is missing only because it has never been made.
func isNew(ctx context.Context, at *setting, sn *state.Snapshot) bool {
	if at.worked.Load() || sn.StoreNotes().Prepared == preparedNote(at, sn) {
		return false
	}
	for range storedStreams(sn) { // older log versions have no note
		return sn.CopyOf() != "" && hasDirectory(ctx, at.store, sn.CopyOf())
	}
	return true
}

// hasDirectory reports whether a cluster's directory exists. It reads a nonexistent object, whose error tells the two cases apart.
func hasDirectory(ctx context.Context, store objectstore.Store, cluster string) bool {
	return errors.Is(compare(ctx, store, cluster+"/"+objectstore.NewName(testObject), []byte{0}), objectstore.ErrNotFound)
}

// checkInside tests a store in the way that an agent uses it, so it never creates the cluster's directory.
func checkInside(ctx context.Context, store objectstore.Store, sn *state.Snapshot) error {
	err := check(ctx, store, dirOf(sn)+objectstore.NewName(testObject)+"/"+testObject)
	if errors.Is(err, objectstore.ErrNoDirectory) {
		return fmt.Errorf("%w. Only if the stored results are lost for good, create the directory %s in it, owned by the user of the control nodes", err, sn.Cluster())
	}
	return err
}

// checkOrPrepare tests a store. If the store is new to the cluster, the leader creates the cluster's directory in it.
func checkOrPrepare(ctx context.Context, at *setting, s State) error {
	err := checkInside(ctx, at.store, s.Snapshot())
	if !errors.Is(err, objectstore.ErrNoDirectory) || s.Sync(ctx) != nil {
		return err
	}
	sn := s.Snapshot()
	if !isNew(ctx, at, sn) {
		return checkInside(ctx, at.store, sn) // it may have been made just now
	}
	for began := time.Now(); errors.Is(err, objectstore.ErrNoDirectory) && time.Since(began) < leaderWithin; {
		if s.Leads() && s.Snapshot().StoreNotes() == sn.StoreNotes() {
			return check(ctx, at.store, dirOf(sn)+objectstore.NewName(testObject))
		}
		if wait.Sleep(ctx, lookEvery) != nil {
			break
		}
		err = checkInside(ctx, at.store, sn)
	}
	return err
}

// notePrepared records that the cluster's directory exists.
func notePrepared(ctx context.Context, at *setting, s State) error {
	at.worked.Store(true)
	sn := s.Snapshot()
	note := preparedNote(at, sn)
	if !s.Leads() || sn.LogVersion() < state.LogVersionCopies || sn.StoreNotes().Prepared == note {
		return nil
	}
	return s.Change(ctx, state.NoteStore{Prepared: note}, "record that the object store is in use")
}
