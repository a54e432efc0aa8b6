package backups

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/task"
)

// inspectionsAtOnce is how many backups one check inspects at the same time.
const inspectionsAtOnce = 8

// checker compares the records of backups with the store, both for the leader's Pruner and for callers. Its methods are
// safe for concurrent use.
type checker struct {
	cfg *Config

	mu sync.Mutex
	// withoutRecords are the batches that lacked a bundle of records at the last search.
	withoutRecords []task.ID
}

// checkNewest inspects the newest backup, and its predecessors until one is intact. It returns the ID of that one,
// or "" if there is none. depthFor is called once for each inspected backup.
func (c *checker) checkNewest(ctx context.Context, depthFor func(state.Backup) depth) (id string, _ error) {
	for _, b := range slices.Backward(c.cfg.State.Snapshot().Backups().All) {
		if !isStored(b) {
			continue
		}
		intact, err := c.cfg.inspect(ctx, b, depthFor(b))
		if intact || err != nil {
			return b.ID, err
		}
	}
	return "", nil
}

// checkEach inspects backups in random order, so that all have the same chance to be read within a budget. It returns
// the IDs of those whose state is unknown, and the first error. depthFor is called concurrently.
func (c *checker) checkEach(
	ctx context.Context, all []state.Backup, depthFor func(state.Backup) depth,
) (unknown []string, _ error) {
	errs := make([]error, len(all))
	var inspections errgroup.Group
	inspections.SetLimit(inspectionsAtOnce)
	for _, i := range rand.Perm(len(all)) {
		inspections.Go(func() error {
			_, errs[i] = c.cfg.inspect(ctx, all[i], depthFor(all[i]))
			return nil
		})
	}
	_ = inspections.Wait() // the errors are in errs
	for i, err := range errs {
		if err != nil {
			unknown = append(unknown, all[i].ID)
		}
	}
	return unknown, cmp.Or(errs...)
}

// checkMissing reads the backups that count as missing or damaged, because an operator may have put them back.
func (c *checker) checkMissing(ctx context.Context) {
	missing := where(c.cfg.State.Snapshot().Backups().All, func(b state.Backup) bool { return b.Missing })
	readAll := func(state.Backup) depth { return readObjects }
	_, _ = c.checkEach(ctx, missing, readAll) // a backup that cannot be checked stays missing
}

// checkRecords looks up the records of batches that have moved to the store. The backups only refer to those, so a new
// backup does not make up for their loss.
func (c *checker) checkRecords(ctx context.Context) error {
	catalog, ok := c.cfg.catalog()
	if !ok || c.cfg.State.Snapshot().CopyOf() != "" {
		return nil
	}
	verifier := objects.Verifier{Store: catalog.Store, State: c.cfg.State.Snapshot()}
	batches, err := verifier.BatchesWithoutRecords(ctx)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.withoutRecords = batches
	return nil
}

// batchesWithoutRecords returns the batches that checkRecords has last found, and that still exist.
func (c *checker) batchesWithoutRecords() (ids []string) {
	sn := c.cfg.State.Snapshot()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range c.withoutRecords {
		if sn.Batch(id) != nil {
			ids = append(ids, string(id))
		}
	}
	return ids
}

// isStored reports whether, according to its record, a backup can be restored from the store.
func isStored(b state.Backup) bool { return b.Kind == state.BackupInStore && b.Usable() }

// where returns a copy of the backups that satisfy a condition.
func where(all []state.Backup, wanted func(state.Backup) bool) []state.Backup {
	return slices.DeleteFunc(slices.Clone(all), func(b state.Backup) bool { return !wanted(b) })
}

func onlyList(state.Backup) depth { return listObjects }
