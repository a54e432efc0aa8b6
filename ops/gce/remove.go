package gce

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"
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
	m.d.Zones = zones
	m.d.ExternalAddresses = false // and it may have asked for Cloud NAT
	// The instances go first, so that nothing writes into a bucket while it is emptied.
	if err := m.machines.removeInstances(ctx, dryRun); err != nil {
		return err
	}
	all, err := m.blueprint.all(ctx)
	if err != nil {
		return err
	}
	for _, r := range slices.Backward(all) {
		if err := m.project.discard(ctx, r, dryRun); err != nil {
			return err
		}
	}
	return nil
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
