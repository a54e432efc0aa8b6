package backups

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/wait"
)

const (
	// The leader checks the newest backup every newestEvery, and all backups every allEvery.
	newestEvery = 15 * time.Second
	allEvery    = 10 * time.Minute
	// retryAllAfter is the pause after a check of all backups, or their removal, has failed.
	retryAllAfter = time.Minute
	// unreadableAfter is how many checks in a row must fail for the newest backup alone before it counts as damaged.
	unreadableAfter = 4
	// leadersReadRate is how many bytes a second the leader reads again on average, of the newest backup and likewise
	// of all backups. Each new backup is read once in any case.
	leadersReadRate = 256 << 10
)

// Pruner checks the backups in the store regularly, and removes the old ones.
type Pruner struct {
	cfg     *Config
	checker *checker

	read                  string // the ID of the backup that checkNewest has read last
	unreadable            int    // how many checks in a row have failed for that backup alone
	newestReads, allReads budget
}

// NewPruner returns a Pruner for one term of the leader.
func (s *Service) NewPruner() *Pruner {
	p := &Pruner{cfg: &s.cfg, checker: s.checker}
	p.newestReads.bytesPerSecond = leadersReadRate
	p.allReads.bytesPerSecond = leadersReadRate
	return p
}

// Lead checks and removes backups until ctx ends. Only the leader runs it.
func (p *Pruner) Lead(ctx context.Context) error {
	var newestAt, allAt, retryAt time.Time // when each step is due
	url := p.cfg.Store.URL()
	for {
		if time.Until(newestAt) <= 0 {
			p.warn(ctx, p.checkNewest(ctx))
			newestAt = time.Now().Add(newestEvery)
		}
		hasOld := len(p.cfg.expired(p.cfg.State.Snapshot().Backups())) > 0
		isDue := hasOld || url != p.cfg.Store.URL() || time.Until(allAt) <= 0
		if isDue && time.Until(retryAt) <= 0 {
			current := p.cfg.Store.URL()
			if err := p.checkAndPrune(ctx); err != nil {
				p.warn(ctx, err)
				retryAt = time.Now().Add(retryAllAfter)
			} else {
				url = current
				allAt = time.Now().Add(allEvery)
			}
		}
		if err := wait.Sleep(ctx, lookEvery); err != nil {
			return err
		}
	}
}

func (p *Pruner) warn(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		p.cfg.Log.Warn("could not check the backups or remove old ones, retrying", "err", err)
	}
}

// checkNewest inspects the newest backup, and the older ones that the catalog no longer lists.
func (p *Pruner) checkNewest(ctx context.Context) error {
	id, err := p.checker.checkNewest(ctx, func(b state.Backup) depth {
		if b.ID != p.read {
			p.read = b.ID
			p.unreadable = 0
			return readObjects
		}
		if p.newestReads.allow(b.Bytes) {
			return readObjects
		}
		return measureObjects
	})
	if err != nil {
		return cmp.Or(p.countUnreadable(ctx, id, err), err)
	}
	p.unreadable = 0
	if id == "" {
		return nil
	}
	stored := where(p.cfg.State.Snapshot().Backups().All, isStored)
	listed, err := p.listed(ctx)
	if err != nil {
		return err
	}
	unlisted := where(stored, func(b state.Backup) bool { return !slices.Contains(listed, b.ID) })
	_, err = p.checker.checkEach(ctx, unlisted, onlyList)
	return err
}

// countUnreadable notes that the check of the newest backup has failed. A backup that keeps failing while the one
// before it can be looked up counts as damaged, because its files may have a bad sector or wrong permissions.
func (p *Pruner) countUnreadable(ctx context.Context, id string, why error) error {
	stored := where(p.cfg.State.Snapshot().Backups().All, isStored)
	i := slices.IndexFunc(stored, func(b state.Backup) bool { return b.ID == id })
	if i < 1 {
		return nil
	}
	if _, err := p.cfg.compare(ctx, stored[i-1], listObjects); err != nil {
		p.unreadable = 0
		return nil
	}
	p.unreadable++
	if p.unreadable < unreadableAfter {
		return nil
	}
	return p.cfg.recordLoss(ctx, stored[i], why)
}

// listed returns the IDs in the catalog.
func (p *Pruner) listed(ctx context.Context) ([]string, error) {
	catalog, ok := p.cfg.catalog()
	if !ok {
		return nil, nil
	}
	return catalog.IDs(ctx)
}

// checkAndPrune corrects the records and the catalog, and then removes the backups that are no longer kept. Records and
// store differ after a node has died during a backup, after a restore, after a move to another store, and if something
// else has changed objects. checkAndPrune goes on after an error, and returns the first.
func (p *Pruner) checkAndPrune(ctx context.Context) error {
	before := p.cfg.State.Snapshot().Backups()
	inStore := where(before.All, func(b state.Backup) bool { return b.Kind == state.BackupInStore && !b.Open() })
	unknown, checkErr := p.checker.checkEach(ctx, inStore, func(b state.Backup) depth {
		if b.Complete && p.allReads.allow(b.Bytes) {
			return readObjects
		}
		return listObjects
	})
	// A backup that has not just been checked must not take the place of another one, so it is left out of the count.
	checked := p.cfg.State.Snapshot().Backups()
	checked.All = where(checked.All, func(b state.Backup) bool {
		isNew := isStored(b) && !slices.ContainsFunc(inStore, func(old state.Backup) bool { return old.ID == b.ID })
		return !isNew && !slices.Contains(unknown, b.ID)
	})
	pruneErr := p.cfg.remove(ctx, p.cfg.expired(checked))
	catalogErr := p.unlistUnknown(ctx)
	return cmp.Or(checkErr, pruneErr, catalogErr, p.checker.checkRecords(ctx))
}

// unlistUnknown removes the entries in the catalog that have neither a record nor objects. An unknown backup stays
// listed until objects.Cleaner has deleted its folder, which may need an operator's permission.
func (p *Pruner) unlistUnknown(ctx context.Context) error {
	catalog, ok := p.cfg.catalog()
	if !ok || p.cfg.Policy().Key == "" || p.cfg.Store.AwaitsSweep() {
		return nil
	}
	ids, first := catalog.IDs(ctx)
	for _, id := range slices.DeleteFunc(ids, p.cfg.State.Snapshot().Backups().Has) {
		if _, err := lookUp(ctx, catalog, id, listObjects); objects.IsLost(err) {
			first = cmp.Or(first, catalog.Remove(ctx, id))
		}
	}
	return first
}
