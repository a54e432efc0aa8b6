package objects

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// lookupsAtOnce is how many streams CheckChange looks for at the same time.
const lookupsAtOnce = 64

// CheckChange returns nil if the cluster can switch to the store with that URL, or to none if it is empty.
// The store must work, it must have every result that is not lost already, and nothing may be writing to the
// present one. That takes one request for each stored object. The node's state must be up to date. The error
// is that of ctx, or a *task.Error with the remedy.
func (s *Store) CheckChange(ctx context.Context, url string) error {
	from, to := s.current(), s.cfg.open(url)
	err := s.checkChange(ctx, from, to)
	if err == nil && from.url != to.url {
		err = checkBackups(ctx, from, to, s.snapshot())
	}
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return &task.Error{Code: task.CodeBadRequest, Message: "object_store cannot be changed: " + err.Error()}
}

func (s *Store) checkChange(ctx context.Context, from, to *setting) error {
	unusable := checkCandidate(ctx, to, s.snapshot())
	// If only the cluster's directory is missing, continue: an error about the missing results gives the operator better advice.
	if unusable != nil && !errors.Is(unusable, objectstore.ErrNoDirectory) || from.store != nil && from.url == to.url {
		return unusable
	}
	// More results may be stored during a round, so the last round is one that finds nothing new.
	for seen := make(map[storedStream]bool); ; {
		sn, before := s.snapshot(), len(seen)
		if err := checkIdle(sn); err != nil && from.store != nil {
			return err
		}
		lookups, ctx := errgroup.WithContext(ctx)
		lookups.SetLimit(lookupsAtOnce)
		for st := range storedStreams(sn) {
			if ctx.Err() != nil {
				break
			}
			if !seen[st] {
				seen[st] = true
				lookups.Go(func() error { return checkMoved(ctx, from, to, sn, st) })
			}
		}
		for b := range sn.Batches() {
			for _, m := range b.Moved {
				if st := (storedStream{b.ID(), m.Name, m.Bytes}); !seen[st] && ctx.Err() == nil {
					seen[st] = true
					lookups.Go(func() error { return s.checkBundle(ctx, from, to, sn, b, m) })
				}
			}
		}
		if err := lookups.Wait(); err != nil {
			return err
		}
		if len(seen) == before {
			return unusable
		}
	}
}

// checkBackups returns an error if the new store would list backups without their layers. Backups that were not
// copied at all are no obstacle, because they can still be restored from the present store.
func checkBackups(ctx context.Context, from, to *setting, sn *state.Snapshot) error {
	if to.store == nil || sn.Backups().HeldBytes == 0 {
		return nil
	}
	if ids, err := (backupfile.Catalog{Store: to.store, Cluster: sn.Cluster()}).IDs(ctx); err != nil || len(ids) == 0 {
		return err
	}
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(lookupsAtOnce)
	for id, size := range sn.HeldLayers() {
		lookups.Go(func() error {
			if checkMoved(ctx, from, to, sn, storedStream{id, BlobStream, size}) != nil {
				return fmt.Errorf("the new store has backups, but the layer %s, which they need, was not found in it. Copy the directory %s from the present store again", id, sn.Cluster())
			}
			return nil
		})
	}
	return lookups.Wait()
}

// checkCandidate checks a store, and leaves nothing in it.
func checkCandidate(ctx context.Context, at *setting, sn *state.Snapshot) error {
	if at.store == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	err := checkInside(ctx, at.store, sn)
	if errors.Is(err, objectstore.ErrNoDirectory) && isNew(ctx, at, sn) {
		err = check(ctx, at.store, objectstore.NewName(testObject))
	}
	if err != nil {
		return fmt.Errorf("correct the URL or repair the store, because this control node %w", err)
	}
	return nil
}

// checkIdle returns an error if something may be writing to the present store. An attempt keeps the store
// with which it was assigned.
func checkIdle(sn *state.Snapshot) error {
	for t := range sn.Live() {
		return fmt.Errorf("running tasks, such as %s, would leave their results in the present store. "+
			"Run `ecsctl nodes drain` for each agent, and wait for these tasks, pause them or cancel them", t.ID)
	}
	for b := range sn.Batches() {
		if b.AwaitsFiles() || b.AwaitsItemFiles() {
			return fmt.Errorf("the files of batch %s may be on their way to the present store. Wait for them, or cancel the batch", b.ID())
		}
	}
	return nil
}

// checkBundle calls checkMoved for a bundle of records, reads the records, and calls checkMoved for their streams.
func (s *Store) checkBundle(ctx context.Context, from, to *setting, sn *state.Snapshot, b *state.Batch, m state.MovedResults) error {
	if err := checkMoved(ctx, from, to, sn, storedStream{b.ID(), m.Name, m.Bytes}); err != nil || to.store == nil {
		return err
	}
	records := &RecordReader{box: s.cfg.Seal, folder: folderIn(to.store, sn, b.ID()), batch: b, bundle: m.Bundle}
	present := &RecordReader{box: s.cfg.Seal, folder: folderIn(from.store, sn, b.ID()), batch: b, bundle: m.Bundle}
	for end := m.First; end < m.End(); end++ {
		t, err := records.Get(ctx, end)
		if IsLost(err) && (from.store == nil || present.lacks(ctx, end)) {
			continue // the record is lost already
		}
		if err != nil {
			return fmt.Errorf("the results of batch %s could not be read from the new store: %w", b.ID(), err)
		}
		for _, st := range resultStreams(t) {
			if err := checkMoved(ctx, from, to, sn, st); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkMoved returns an error if the change would make a stream unreadable.
func checkMoved(ctx context.Context, from, to *setting, sn *state.Snapshot, st storedStream) error {
	find := func(at *setting) error {
		if at.store == nil {
			return objectstore.ErrNoDirectory
		}
		return folderIn(at.store, sn, st.of).Find(ctx, st.name, st.bytes)
	}
	const orGiveUp = "delete the tasks and batches that have stored results with `ecsctl tasks rm` and `ecsctl batch rm`, or wait until their retention has ended, " +
		"end the paused sandboxes with `ecsctl kill`, and remove the stored images with `ecsctl images rm` and `ecsctl images prune`"
	switch err := find(to); {
	case err == nil:
		return nil
	case !absent(err):
		return fmt.Errorf("the new store could not be searched for the objects of %s: %w", st.of, err)
	case errors.Is(find(from), objectstore.ErrNotFound):
		return nil // it is lost already
	case to.store == nil:
		return fmt.Errorf("stored results, such as that of %s, would become unreadable. First %s", st.of, orGiveUp)
	}
	return fmt.Errorf("the new store lacks stored results, such as that of %s. First copy the directory %s from the present store to it. To give the results up instead, %s",
		st.of, sn.Cluster(), orGiveUp)
}
