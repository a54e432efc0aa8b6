package gce

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/internal/backupfile"
)

// Remove deletes everything that Create made, the last things first, and also what an
// interrupted command left. With dryRun it only says what it would delete.
func (m *Manager) Remove(ctx context.Context, dryRun bool) error {
	if err := m.project.begin(ctx); err != nil {
		return err
	}
	zones, err := m.project.regionZones(ctx) // deployment.json may have named others before
	if err != nil {
		return err
	}
	if m.KeepData {
		if err := m.checkBackup(ctx); err != nil {
			return err
		}
	}
	farewell, err := sharedVPC{m}.farewell(ctx, !dryRun)
	if err != nil {
		return err
	}
	if farewell != "" { // also after an interruption, because the next run may no longer find the subnet and the account
		defer m.project.say("%s", farewell)
	}
	m.d.Zones = zones
	// It may also have asked for a network and Cloud NAT. Only resources with the cluster's mark are removed.
	m.d.ExternalAddresses, m.d.Subnetwork = false, ""
	if err := m.d.completeSubnet(); err != nil {
		return err
	}
	// The instances go first, so that nothing writes into a bucket while it is emptied.
	if err := m.machines.removeInstances(ctx, dryRun); err != nil {
		return err
	}
	all, err := m.blueprint.all(ctx)
	if err != nil {
		return err
	}
	for _, r := range slices.Backward(all) {
		if m.KeepData && r.name == m.d.resultsBucket() {
			continue
		}
		if err := m.project.discard(ctx, r, dryRun); err != nil {
			return err
		}
	}
	return nil
}

// checkBackup returns an error if the cluster could not be restored from its bucket.
func (m *Manager) checkBackup(ctx context.Context) error {
	newest, err := m.newestBackup(ctx)
	if err != nil {
		return err
	}
	if newest.IsZero() {
		return fmt.Errorf("nothing was removed, because gs://%s has no backup: run `ecsctl cluster backup now` first", m.d.resultsBucket())
	}
	m.project.say("the bucket %s stays; its newest backup is from %s", m.d.resultsBucket(), newest.UTC().Format(time.RFC3339))
	return nil
}

// newestBackup returns the time of the newest backup in the cluster's bucket, or zero if there is none.
func (m *Manager) newestBackup(ctx context.Context) (time.Time, error) {
	backups, err := backupfile.Find(ctx, m.results())
	if err != nil || len(backups) == 0 {
		return time.Time{}, err
	}
	return slices.MaxFunc(backups, func(a, b backupfile.Entry) int { return a.Time.Compare(b.Time) }).Time, nil
}

// removeInstances deletes the control instances first: one of them would replace agents.
func (ms *machines) removeInstances(ctx context.Context, dryRun bool) error {
	for _, role := range []string{roleControl, roleAgent} {
		for {
			all, err := ms.list(ctx)
			if err != nil {
				return err
			}
			if role == roleControl || dryRun {
				all = ofRole(all, role)
			}
			if len(all) == 0 {
				break
			}
			var deleting errgroup.Group
			for _, i := range all {
				if dryRun {
					ms.project.say("would delete instance %s in %s", i.Name, i.Zone)
					continue
				}
				deleting.Go(func() error { return ms.deleteInstance(ctx, i) })
			}
			if err := deleting.Wait(); err != nil || dryRun {
				if err != nil {
					return err
				}
				break
			}
		}
	}
	return nil
}
