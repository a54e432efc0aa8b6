package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/proto/api"
)

// lookUpWithin limits the search for the objects of one backup.
const lookUpWithin = 20 * time.Second

// depth says how thoroughly a backup is inspected.
type depth int

const (
	// listObjects finds missing objects with three requests.
	listObjects depth = iota
	// measureObjects also finds objects with a wrong length, and takes one request for each object.
	measureObjects
	// readObjects reads the whole backup, and finds every change.
	readObjects
)

// inspect compares a backup in the store with its record, and corrects the record. intact is false if the backup is
// missing or damaged. An error means that the state of the backup is unknown, for example because the store is down.
//
// inspect never removes the record of a complete backup, because this node may be looking at the wrong store, or at one
// that is being filled.
func (c *Config) inspect(ctx context.Context, b state.Backup, d depth) (intact bool, _ error) {
	e, err := c.compare(ctx, b, d)
	if objects.IsLost(err) {
		return false, c.recordLoss(ctx, b, err)
	}
	if err != nil && !b.Missing {
		return false, fmt.Errorf("check %s: %w", b.ID, err)
	}
	if b.Missing && (err != nil || d != readObjects) { // a damaged backup may have all its objects
		return false, nil
	}
	if b.Usable() {
		return true, nil
	}
	// Only the node that writes a backup records a checksum, because the store may have changed the backup since.
	return true, unlessRemoved(complete(ctx, c.State, e, ""))
}

// compare returns a backup's entry in the catalog. If the backup is missing or damaged, the error satisfies
// objects.IsLost.
func (c *Config) compare(ctx context.Context, b state.Backup, d depth) (backupfile.Entry, error) {
	catalog, ok := c.catalog()
	if !ok {
		return backupfile.Entry{}, objectstore.ErrNotFound
	}
	e, err := lookUp(ctx, catalog, b.ID, d)
	if err != nil {
		return e, err
	}
	if b.Complete && (e.Index != b.To || e.Bytes != b.Bytes || e.Key != b.Key) {
		return e, objectstore.ErrDamaged
	}
	if d != readObjects {
		return e, nil
	}
	checksum, err := catalog.Checksum(ctx, e)
	if err == nil && b.Checksum != "" && checksum != b.Checksum {
		err = objectstore.ErrDamaged
	}
	return e, err
}

// lookUp returns the entry of a backup, and checks that the store has the backup's own objects.
func lookUp(ctx context.Context, catalog backupfile.Catalog, id string, d depth) (backupfile.Entry, error) {
	listing, cancel := context.WithTimeout(ctx, lookUpWithin)
	defer cancel()
	e, err := catalog.Get(listing, id)
	if err != nil {
		return e, err
	}
	if d == listObjects {
		return e, e.Folder(catalog.Store).FindByList(listing, backupfile.Stream, e.Bytes)
	}
	return e, e.Folder(catalog.Store).CheckLengths(ctx, backupfile.Stream, e.Bytes)
}

// recordLoss updates the record of a backup that the store does not have in one piece.
func (c *Config) recordLoss(ctx context.Context, b state.Backup, why error) error {
	switch {
	case b.Usable():
		c.Log.Error("a backup is missing or damaged in the object store", "backup", b.ID, "err", why)
		lost := state.AdvanceBackup{ID: b.ID, Index: b.To, Missing: true}
		return unlessRemoved(c.State.Change(ctx, lost, "record that a backup is missing"))
	case b.Complete:
		return nil
	case time.Since(b.At).Abs() < api.BackupWithin+time.Minute: // a node may still be writing the backup
		return nil
	}
	return c.forget(ctx, b.ID)
}

// unlessRemoved drops the error with which the state refuses a change to a backup that was removed meanwhile.
func unlessRemoved(err error) error {
	if errors.Is(err, &task.Error{Code: task.CodeStale}) {
		return nil
	}
	return err
}

// forget removes the records of backups. The leader then deletes the objects that only these backups have needed.
func (c *Config) forget(ctx context.Context, ids ...string) error {
	if len(ids) == 0 {
		return nil
	}
	return c.State.Change(ctx, state.ForgetBackups{IDs: ids}, "remove backups")
}
