package backup

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
)

// KeepRevocations gives the state the revocations, rotations and expiries of the newest usable backup of each
// incarnation of its cluster in a store, and notes the result in c.Changes. private is the content of the key's file.
//
// It skips a backup that is damaged or needs another key. It returns an error if the store fails, or if it cannot be
// the cluster's store. What it has merged until then stays.
func (c *Contents) KeepRevocations(ctx context.Context, store objectstore.Store, private string) error {
	incarnations, err := c.listIncarnations(ctx, store)
	if err != nil {
		return err
	}
	usable := false
	for _, entries := range incarnations {
		merged, err := c.mergeNewest(ctx, store, private, entries)
		if err != nil {
			return err
		}
		usable = usable || merged
	}
	// Without a backup's own files, the operator has chosen the store and the keys, and may have made a mistake.
	if !usable && c.ca == nil || len(incarnations) == 0 && c.MayHaveBackupsInStore() {
		return fmt.Errorf("the object store has no usable backup of the cluster %s", c.State.Cluster())
	}
	// Each step of a rotation starts a backup, so the newest one has the current key, unless it is unusable or backups
	// were off.
	if usable && len(c.Changes.Warnings) == 0 && (c.State.MakesBackups() || c.laterMakesBackups) {
		c.store.ConfirmSigningKeys()
	}
	return nil
}

// MayHaveBackupsInStore reports whether the saved cluster knew of a backup in its object store, or was set up to make
// them. The state may be older than the first one.
func (c *Contents) MayHaveBackupsInStore() bool {
	_, found := c.State.Backups().Newest(state.BackupInStore)
	return found || c.hasSetting(storeSetting) && c.hasSetting(KeySetting)
}

// hasSetting reports whether a setting was not empty on some control node of the saved cluster.
func (c *Contents) hasSetting(name string) bool {
	settings := c.State.Settings()
	if set, ok := settings.Set[name]; ok {
		return set.Value != ""
	}
	for _, local := range settings.Local {
		if local.Values[name] != "" {
			return true
		}
	}
	return false
}

// listIncarnations returns the backups of each incarnation of the cluster, the newest first.
func (c *Contents) listIncarnations(ctx context.Context, store objectstore.Store) ([][]backupfile.Entry, error) {
	if c.State.Cluster() == "" {
		return nil, nil
	}
	catalog := backupfile.Catalog{Store: store, Cluster: c.State.Cluster()}
	ids, err := catalog.IDs(ctx)
	if err != nil {
		return nil, err
	}
	var all []backupfile.Entry
	for _, id := range ids {
		switch e, err := catalog.Get(ctx, id); {
		case err == nil:
			all = append(all, e)
		case !isDamage(err):
			return nil, unreadable(catalog.Cluster, id, err)
		case !c.State.Backups().Has(id):
			c.Changes.warn("the description of %s cannot be used: %v; revocations that only it has are unknown", id, err)
		}
	}
	slices.SortFunc(all, func(a, b backupfile.Entry) int {
		return cmp.Or(cmp.Compare(b.Recovery, a.Recovery), cmp.Compare(b.Index, a.Index))
	})
	var incarnations [][]backupfile.Entry
	for i, e := range all {
		if i == 0 || e.Recovery != all[i-1].Recovery {
			incarnations = append(incarnations, nil)
		}
		last := &incarnations[len(incarnations)-1]
		*last = append(*last, e)
	}
	return incarnations, nil
}

// mergeNewest merges the first usable one of entries, and reports whether there is one.
func (c *Contents) mergeNewest(
	ctx context.Context, store objectstore.Store, private string, entries []backupfile.Entry,
) (merged bool, _ error) {
	var skipped error // why the newest one is not usable
	known := c.Time
	for _, e := range entries {
		order := cmp.Or(cmp.Compare(e.Recovery, c.State.Recovery()), cmp.Compare(e.Index, c.State.Index()))
		if merged = e.Recovery == c.State.Recovery() && order <= 0 && !c.uncommitted; merged {
			break
		}
		content := e.Open(ctx, store)
		watched := &failures{Reader: content}
		_, other, err := decryptEntry(watched, e, private)
		_ = content.Close() // It was only read.
		if watched.failure != nil {
			return false, unreadable(e.Cluster, e.ID, watched.failure)
		}
		if err == nil && !c.sameKeys(other) {
			err = fmt.Errorf("%s has another CA or seal key than this cluster", e.ID)
		}
		if merged = err == nil; merged {
			c.merge(other, order > 0)
			known = other.Time
			break
		}
		if skipped == nil && !c.State.Backups().Has(e.ID) {
			skipped = err
			if errors.Is(err, backupfile.ErrKey) {
				skipped = fmt.Errorf("%w, which you can add to the key's file as another line", err)
				c.Changes.LacksKey = true
			}
		}
	}
	switch newest := entries[0].Time; {
	case skipped == nil:
	case known.IsZero() || known.After(newest):
		c.Changes.warn("%v; revocations before %s may be unknown", skipped, TimeText(newest))
	default:
		c.Changes.warn("%v; revocations after %s are unknown", skipped, TimeText(known))
	}
	return merged, nil
}

// sameKeys reports whether another backup was made by this cluster. The key for which backups are encrypted is public,
// so everybody who can write to the store could otherwise give an admin key a new secret.
func (c *Contents) sameKeys(other *Contents) bool {
	sameCA := c.ca == nil || slices.Equal(c.ca.CertPEM(), other.ca.CertPEM())
	return sameCA && subtle.ConstantTimeCompare(c.seal, other.seal) == 1
}

func (c *Contents) merge(other *Contents, later bool) {
	// The clock is not used, so that a repeated `ecsctl dep restore` sends the same state.
	now := slices.MaxFunc([]time.Time{c.Time, other.Time}, time.Time.Compare)
	if other.Time.After(c.Changes.KnownUntil) {
		c.Changes.KnownUntil = other.Time
	}
	c.Changes.Kept = union(c.Changes.Kept, c.store.KeepRevocations(other.State, now))
	if later {
		c.laterMakesBackups = c.laterMakesBackups || other.State.MakesBackups()
		c.Changes.Lost = union(c.Changes.Lost, lostChanges(c.Restored(), other.State))
	}
}

// unreadable names a way out, because one backup with a bad sector would otherwise prevent every restore.
func unreadable(cluster, id string, why error) error {
	return fmt.Errorf("read %s: %w. If only this backup stays unreadable, move the object %s out of the store "+
		"to do without its revocations", id, why, backupfile.Catalog{Cluster: cluster}.EntryName(id))
}

func isDamage(err error) bool {
	return errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrDamaged)
}

// failures remembers if a store fails, which the errors of the decryption do not tell from damage.
type failures struct {
	io.Reader
	failure error
}

func (f *failures) Read(p []byte) (int, error) {
	n, err := f.Reader.Read(p)
	if err != nil && err != io.EOF && !isDamage(err) {
		f.failure = err
	}
	return n, err
}
