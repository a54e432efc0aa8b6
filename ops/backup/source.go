package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"ecs/internal/backupfile"
	"ecs/internal/lazy"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/connect"
	"ecs/internal/objectstore/location"
	"ecs/ops/usage"
)

// Source is where an operator has backups.
type Source struct {
	// Place is the URL of an object store, a file, or a directory with such files.
	Place string
	// Credentials is a file for the store. If it is empty, the usual variables and files apply.
	Credentials string
	Choice      Choice // only for a store
}

// Found is a decrypted backup.
type Found struct {
	Name  string // its ID, or its path
	Files []backupfile.File
	Store string // the URL of the store that it is in; empty for a file
}

// InStore reports whether the source is an object store.
func (s Source) InStore() bool { return strings.Contains(s.Place, "://") }

// Read decrypts the chosen backup, or else the newest one. private is the content of the key's file.
func (s Source) Read(ctx context.Context, private string) (found Found, err error) {
	if !s.InStore() {
		if s.Choice != (Choice{}) {
			return found, usage.Errorf("--backup and --cluster choose among the backups in an object store: give its URL, or name the file that you want")
		}
		found.Name, found.Files, err = Open(s.Place, private)
		return found, err
	}
	store, url, cluster, err := s.open(ctx)
	if err != nil {
		return found, err
	}
	entry, files, err := Pick(ctx, store, private, Choice{Cluster: cluster, ID: s.Choice.ID})
	if errors.Is(err, ErrNoBackup) {
		err = fmt.Errorf("%w: check that %s is the cluster's setting object_store, with its prefix", err, url)
	}
	return Found{Name: entry.ID, Files: files, Store: url}, s.explain(err)
}

// List returns the backups in a store, in the order of backupfile.Find. It looks up their objects, and returns those
// that lack one separately.
func (s Source) List(ctx context.Context) (whole, broken []backupfile.Entry, _ error) {
	store, _, cluster, err := s.open(ctx)
	if err != nil {
		return nil, nil, err
	}
	all, err := backupfile.Find(ctx, store)
	if err != nil {
		return nil, nil, s.explain(err)
	}
	for _, e := range all {
		if cluster != "" && e.Cluster != cluster {
			continue
		}
		switch err := e.Folder(store).FindByList(ctx, backupfile.Stream, e.Bytes); {
		case err == nil:
			whole = append(whole, e)
		case errors.Is(err, objectstore.ErrNotFound):
			broken = append(broken, e)
		default:
			return nil, nil, s.explain(fmt.Errorf("look up %s: %w", e.ID, err))
		}
	}
	return whole, broken, nil
}

// Listed reports whether a store still has the backup with that ID, and whether it is the newest one of its cluster.
func (s Source) Listed(ctx context.Context, id string) (listed, newest bool, _ error) {
	store, _, _, err := s.open(ctx)
	if err != nil {
		return false, false, err
	}
	all, err := backupfile.Find(ctx, store)
	i := slices.IndexFunc(all, func(e backupfile.Entry) bool { return e.ID == id })
	return i >= 0, i == 0 || i > 0 && all[i-1].Cluster != all[i].Cluster, err
}

// explain adds the operator's remedy to an error of a store, whose own advice is meant for the daemons.
func (s Source) explain(err error) error {
	if err != nil && s.Credentials == "" && strings.Contains(err.Error(), credentialsSetting) {
		return fmt.Errorf("%w; for this command, that is --object-store-credentials FILE", err)
	}
	return err
}

// insideStore matches a path that ends with a cluster's directory, as people copy it from a cloud's console.
var insideStore = lazy.Regexp(`(?:^|/)([0-9A-Za-z]{26})(?:/backups)?$`)

// open returns the store, its URL for the setting object_store, and the cluster that was asked for, if any.
func (s Source) open(ctx context.Context) (_ objectstore.Store, url, cluster string, _ error) {
	store, at, err := OpenStore(s.Place, s.Credentials)
	if err != nil {
		return nil, "", "", err
	}
	if end := insideStore().FindStringSubmatch(at.Path); end != nil {
		above := at
		above.Path = strings.TrimSuffix(at.Path, end[0])
		// An error here only means that the name is an ordinary prefix.
		if outer, _, err := OpenStore(above.String(), s.Credentials); err == nil {
			if ids, _ := (backupfile.Catalog{Store: outer, Cluster: end[1]}).IDs(ctx); len(ids) > 0 {
				return outer, above.String(), cmp.Or(s.Choice.Cluster, end[1]), nil
			}
		}
	}
	return store, at.String(), s.Choice.Cluster, nil
}

// OpenStore checks a URL and a file with credentials, which may be empty, and returns the store. It sends no request.
func OpenStore(url, credentials string) (objectstore.Store, location.Location, error) {
	at, err := location.Resolve(url, os.Getenv)
	if err != nil {
		return nil, at, usage.Errorf("read the URL of the object store: %w", err)
	}
	if credentials != "" {
		if err := connect.CheckCredentials(at.Scheme, credentials); err != nil {
			return nil, at, usage.Errorf("--object-store-credentials %s: %w", credentials, err)
		}
	}
	store, err := connect.Open(at.String(), credentials)
	return store, at, err
}
