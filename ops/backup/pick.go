package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
	"ecs/ops/usage"
)

// ErrNoBackup means that an object store has no backup at all.
var ErrNoBackup = errors.New("the object store has no backup")

// Choice narrows down the backups in a store. Its zero value stands for the newest backup of the only cluster that uses the key.
type Choice struct {
	Cluster string // the name or the identity of a cluster
	ID      string // of a backup
}

// Pick reads the newest backup in a store that fits the choice and the key. private is the content of the key's file.
//
// It never falls back to an older backup, because that would lose data without the operator's consent. If the
// newest one is damaged or needs another key, the error names the one to choose instead.
func Pick(ctx context.Context, store objectstore.Store, private string, choice Choice) (backupfile.Entry, []backupfile.File, error) {
	public, err := backupfile.PublicKeys(private)
	if err != nil {
		return backupfile.Entry{}, nil, err
	}
	all, err := backupfile.Find(ctx, store)
	if err != nil {
		return backupfile.Entry{}, nil, err
	}
	var keys []string
	for _, key := range public {
		keys = append(keys, backupfile.Fingerprint(key))
	}
	fitting, err := choice.among(all, keys)
	if err != nil {
		return backupfile.Entry{}, nil, err
	}
	if choice.ID == "" {
		if err := checkLatest(ctx, store, fitting[0], private); err != nil {
			return backupfile.Entry{}, nil, suggest(err, fitting[0])
		}
	}
	files, err := readEntry(ctx, store, fitting[0], private)
	if err != nil && len(fitting) > 1 {
		err = suggest(err, fitting[1])
	}
	return fitting[0], files, err
}

// suggest adds to the error of a backup how to choose the one before it.
func suggest(err error, before backupfile.Entry) error {
	return fmt.Errorf("%w; to use the backup before it, add --backup %s", err, before.ID)
}

// checkLatest returns an error if a backup that was begun after the chosen one is damaged. A damaged entry is left out
// of the list of backups, or sorted into the wrong place. An intact backup can be later too, if a clock was wrong.
func checkLatest(ctx context.Context, store objectstore.Store, chosen backupfile.Entry, private string) error {
	catalog := backupfile.Catalog{Store: store, Cluster: chosen.Cluster}
	ids, err := catalog.IDs(ctx)
	if err != nil {
		return err
	}
	second := chosen.ID[:strings.LastIndex(chosen.ID, "-")+1] // an ID has its time, and then a random part
	latest := chosen
	for _, id := range ids {
		if id < second {
			continue
		}
		e, err := catalog.Get(ctx, id)
		if err != nil && !errors.Is(err, objectstore.ErrNotFound) {
			return fmt.Errorf("the description of %s cannot be used: %w", id, err)
		}
		if e.Time.After(latest.Time) {
			latest = e
		}
	}
	if latest.ID == chosen.ID {
		return nil
	}
	if _, err := readEntry(ctx, store, latest, private); !errors.Is(err, backupfile.ErrKey) {
		return err
	}
	return nil
}

// among returns the backups of one cluster that fit the choice and one of the keys, which are given by their
// fingerprints. There is at least one.
func (c Choice) among(all []backupfile.Entry, keys []string) ([]backupfile.Entry, error) {
	const lists = "`ecsctl cluster backup ls STORE-URL` lists the backups"
	if len(all) == 0 {
		return nil, ErrNoBackup
	}
	all = slices.DeleteFunc(slices.Clone(all), func(e backupfile.Entry) bool {
		return c.ID != "" && e.ID != c.ID || c.Cluster != "" && e.Cluster != c.Cluster && e.Name != c.Cluster
	})
	if len(all) == 0 {
		return nil, usage.Errorf("no backup in the object store matches %q; %s", strings.TrimSpace(c.Cluster+" "+c.ID), lists)
	}
	fitting := slices.DeleteFunc(slices.Clone(all), func(e backupfile.Entry) bool { return !slices.Contains(keys, e.Key) })
	if len(fitting) == 0 {
		return nil, usage.Errorf("%w: this key has the fingerprint %s, and %s needs %.16q; %s", backupfile.ErrKey,
			strings.Join(keys, " or "), all[0].ID, all[0].Key, lists)
	}
	var clusters []string
	for i, e := range fitting {
		if i == 0 || e.Cluster != fitting[i-1].Cluster {
			clusters = append(clusters, fmt.Sprintf("--backup %s for the cluster %.64q (%s)", e.ID, e.Name, e.Cluster))
		}
	}
	if len(clusters) > 1 {
		return nil, usage.Errorf("several clusters in the object store use this key: add %s", strings.Join(clusters, ", or "))
	}
	newest := all[slices.IndexFunc(all, func(e backupfile.Entry) bool { return e.Cluster == fitting[0].Cluster })]
	if !slices.Contains(keys, newest.Key) {
		return nil, usage.Errorf("the newest backup, %s, needs another key, with the fingerprint %.16q: use that key, or add --backup %s for the newest backup that this key opens",
			newest.ID, newest.Key, fitting[0].ID)
	}
	return fitting, nil
}

func readEntry(ctx context.Context, store objectstore.Store, e backupfile.Entry, private string) ([]backupfile.File, error) {
	content := e.Open(ctx, store)
	defer content.Close()
	files, _, err := decryptEntry(content, e, private)
	return files, err
}

// decryptEntry decrypts a backup. Everybody who can create objects can write an entry, so the backup itself must
// confirm it. Otherwise an old backup could be passed off as the newest one.
func decryptEntry(content io.Reader, e backupfile.Entry, private string) ([]backupfile.File, *Contents, error) {
	files, err := backupfile.Read(content, private)
	var c *Contents
	if err == nil {
		c, err = Parse(files)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s cannot be used: %w", e.ID, err)
	}
	if sn := c.State; sn.Cluster() != e.Cluster || sn.Recovery() != e.Recovery || sn.Index() != e.Index || !sn.Backups().Has(e.ID) || c.Name() != e.Name {
		return nil, nil, fmt.Errorf("%s is not the backup that its entry in the store describes, so somebody has changed the store", e.ID)
	}
	return files, c, nil
}
