package backups

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Remove deletes backups at an admin's request, or with choice.DryRun only describes their deletion. It writes nothing
// to the store, so it works on a full one. It fails with task.CodeNotFound for an unknown ID, and with
// task.CodeStoreFails if the store deletes nothing.
func (s *Service) Remove(ctx context.Context, choice api.BackupChoice) (api.RemovedBackups, error) {
	if err := s.cfg.State.Sync(ctx); err != nil {
		return api.RemovedBackups{}, err
	}
	if choice.Missing {
		s.checker.checkMissing(ctx)
	}
	sn := s.cfg.State.Snapshot()
	chosen, err := choose(sn.Backups(), choice)
	if err != nil {
		return api.RemovedBackups{}, err
	}
	removed := describeRemoval(sn, chosen)
	if choice.DryRun {
		return removed, nil
	}
	if err := s.cfg.remove(ctx, chosen); err != nil {
		message := fmt.Sprintf("not all of these backups were removed: %v", err)
		return api.RemovedBackups{}, &task.Error{Code: task.CodeStoreFails, Message: message}
	}
	s.cfg.Log.InfoContext(ctx, "backups removed on request", "backups", len(chosen), "bytes", removed.FreedBytes)
	return removed, nil
}

// choose returns the complete backups that a choice describes.
func choose(all state.Backups, choice api.BackupChoice) ([]state.Backup, error) {
	for _, id := range choice.IDs {
		if !slices.ContainsFunc(all.All, func(b state.Backup) bool { return b.ID == id && isRemovable(b) }) {
			message := fmt.Sprintf("the cluster has no backup %.64q: `ecsctl cluster backup ls` lists the backups", id)
			return nil, &task.Error{Code: task.CodeNotFound, Message: message}
		}
	}
	return where(all.All, func(b state.Backup) bool {
		matches := slices.Contains(choice.IDs, b.ID) || choice.Missing && b.Missing || b.At.Before(choice.Before)
		return matches && isRemovable(b)
	}), nil
}

// isRemovable excludes backups in progress, and the record that stands for the unknown backups until a sweep.
func isRemovable(b state.Backup) bool { return b.Complete && b.Kind != state.BackupsUnknown }

func describeRemoval(sn *state.Snapshot, chosen []state.Backup) api.RemovedBackups {
	removed := api.RemovedBackups{Removed: []api.Backup{}}
	for _, b := range slices.Backward(chosen) {
		switch {
		case b.Kind == state.BackupInFile:
			removed.Files++
		case b.Missing:
			removed.Missing++
		default:
			removed.Removed = append(removed.Removed, render(b))
			removed.FreedBytes += b.Bytes
		}
	}
	stays := func(b state.Backup) bool { return !slices.Contains(chosen, b) }
	rest := state.Backups{All: where(sn.Backups().All, stays)}
	removed.Left = len(where(rest.All, isStored))
	removed.HeldBytes = sn.HeldBytesFor(rest)
	removed.FreedBytes += sn.Backups().HeldBytes - removed.HeldBytes
	return removed
}

// remove takes backups off the catalog, and removes their records. It goes on after an error, and returns the first.
func (c *Config) remove(ctx context.Context, backups []state.Backup) (first error) {
	var ids []string
	catalog, hasStore := c.catalog()
	for _, b := range backups {
		// A backup leaves the catalog before it loses its layers.
		if b.Kind == state.BackupInStore && !b.Open() && hasStore {
			if err := catalog.Remove(ctx, b.ID); err != nil {
				first = cmp.Or(first, err)
				continue
			}
		}
		ids = append(ids, b.ID)
	}
	return cmp.Or(c.forget(ctx, ids...), first)
}
