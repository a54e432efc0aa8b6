package backups

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/proto/api"
)

// These constants limit the checks that callers request from one node.
const (
	checksPerSecond = 1
	checksAtOnce    = 10
	// A check that was not asked to verify takes at most quickWithin, and reads no backup above quickBytes.
	quickWithin = 5 * time.Second
	quickBytes  = 8 << 20
)

// Check compares the backups with the store, and then returns Status. It looks up every backup, and reads the newest
// one if that is small or verify is set.
func (s *Service) Check(ctx context.Context, verify bool) *api.Backups {
	within := quickWithin
	if verify {
		within = api.BackupWithin
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	verified, err := s.check(ctx, verify)
	if err == nil && verified != "" && verified != s.newestID() { // a backup was completed during the check
		verified, err = s.verifyNewest(ctx, verify)
	}
	status := s.Status()
	if err != nil {
		status.Unchecked = err.Error()
		return status
	}
	status.Unchecked = ""
	status.Verified = len(status.Stored) > 0 && status.Stored[0].ID == verified
	if verify {
		status.BatchesWithoutRecords = s.checker.batchesWithoutRecords()
	}
	return status
}

// check does the work of Check. Its result is that of verifyNewest.
func (s *Service) check(ctx context.Context, verify bool) (verified string, err error) {
	if err := s.checks.Wait(ctx); err != nil {
		return "", fmt.Errorf("control node %s has too many requests to check the backups", s.cfg.Node)
	}
	if err := s.cfg.State.Sync(ctx); err != nil {
		return "", err
	}
	if verify {
		briefly, cancel := context.WithTimeout(ctx, quickWithin) // the Pruner finds the rest later
		defer cancel()
		s.checker.checkMissing(briefly)
	}
	verified, err = s.verifyNewest(ctx, verify)
	if err != nil {
		return "", err
	}
	// The leader may be removing the expired backups, which must not count as lost.
	all := s.cfg.State.Snapshot().Backups()
	old := s.cfg.expired(all)
	kept := where(all.All, func(b state.Backup) bool { return isStored(b) && !slices.Contains(old, b) })
	if _, err := s.checker.checkEach(ctx, kept, onlyList); err != nil {
		return "", err
	}
	if !verify {
		return verified, nil
	}
	return verified, s.checker.checkRecords(ctx)
}

// verifyNewest returns the ID of the newest intact backup, if it has compared that backup with its checksum. It returns
// "" if it has only looked the backup up, or if the backup has no checksum.
func (s *Service) verifyNewest(ctx context.Context, verify bool) (verified string, _ error) {
	compared := false // for the backup that was inspected last
	id, err := s.checker.checkNewest(ctx, func(b state.Backup) depth {
		reads := verify || b.Bytes <= quickBytes
		compared = reads && b.Checksum != ""
		if reads {
			return readObjects
		}
		return listObjects
	})
	if !compared {
		return "", err
	}
	return id, err
}

func (s *Service) newestID() string {
	newest, _ := s.cfg.State.Snapshot().Backups().Newest(state.BackupInStore)
	return newest.ID
}
