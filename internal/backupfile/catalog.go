package backupfile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"
	"time"

	"ecs/internal/objectstore"
)

// A backup in an object store is the stream Stream in the folder CLUSTER/ID. Its Entry is the object
// CLUSTER/backups/ID.json, which is written last and deleted first, so only whole backups are listed.
// Stored data depends on these names.
const (
	Stream        = "backup"
	CatalogFolder = "backups"
	entrySuffix   = ".json"
)

const (
	// maxEntry is far more bytes than an Entry has.
	maxEntry = 4 << 10
	// requestWithin limits each call of a Catalog.
	requestWithin = 30 * time.Second
)

// Entry describes a backup in an object store. It is not encrypted.
type Entry struct {
	ID      string    `json:"id"`
	Cluster string    `json:"cluster"` // the cluster's unique identity, which is its directory in the store
	Name    string    `json:"name"`    // of the cluster, for people
	Time    time.Time `json:"time"`
	Bytes   int64     `json:"bytes"`
	Key     string    `json:"key"` // see Fingerprint
	// Recovery and Index are those of the saved state. Backups are ordered by them, because a clock may have been wrong.
	Recovery string `json:"recovery,omitempty"`
	Index    uint64 `json:"index"`
}

// Open returns the encrypted backup, for Read. The caller must close it.
func (e Entry) Open(ctx context.Context, store objectstore.Store) io.ReadCloser {
	return e.Folder(store).Reader(ctx, Stream, e.Bytes, 0, e.Bytes)
}

// Folder returns the folder that has the backup.
func (e Entry) Folder(store objectstore.Store) objectstore.Folder {
	return objectstore.Folder{Store: store, Path: e.Cluster + "/" + e.ID}
}

// Catalog is the list of one cluster's backups in an object store.
type Catalog struct {
	Store   objectstore.Store
	Cluster string // see Entry
}

func (c Catalog) dir() string { return c.Cluster + "/" + CatalogFolder + "/" }

// EntryName returns the name of the object with the Entry of a backup.
func (c Catalog) EntryName(id string) string { return c.dir() + id + entrySuffix }

// Add lists a backup whose stream is complete.
func (c Catalog) Add(ctx context.Context, e Entry) error {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return c.Store.Create(ctx, c.EntryName(e.ID), text)
}

// Checksum returns what Catalog.Checksum finds after Add. stream is a SHA-256 hash of the backup's stream, and is
// changed.
func (e Entry) Checksum(stream hash.Hash) (string, error) {
	text, err := json.Marshal(e)
	return checksumOf(stream, text), err
}

// Checksum reads a whole backup, and returns the SHA-256 of its stream followed by the text of its entry, in
// hexadecimal. Stored data depends on this definition. The errors are those of Get.
func (c Catalog) Checksum(ctx context.Context, e Entry) (string, error) {
	content := e.Open(ctx, c.Store)
	defer content.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, content); err != nil {
		return "", err
	}
	text, err := c.read(ctx, e.ID)
	return checksumOf(sum, text), err
}

func checksumOf(stream hash.Hash, entry []byte) string {
	stream.Write(entry)
	return hex.EncodeToString(stream.Sum(nil))
}

// Remove takes a backup off the list. It is no error if the backup is not listed.
func (c Catalog) Remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()
	return c.Store.Delete(ctx, c.EntryName(id))
}

// Get returns the entry of a backup. The error is objectstore.ErrNotFound, objectstore.ErrDamaged, or one of a store that fails.
func (c Catalog) Get(ctx context.Context, id string) (e Entry, err error) {
	text, err := c.read(ctx, id)
	if err != nil {
		return e, err
	}
	if json.Unmarshal(text, &e) != nil || e.ID != id || e.Cluster != c.Cluster || e.Bytes <= 0 {
		return Entry{}, objectstore.ErrDamaged
	}
	return e, nil
}

// read returns the text of a backup's entry.
func (c Catalog) read(ctx context.Context, id string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()
	content, err := c.Store.Read(ctx, c.EntryName(id), 0, maxEntry)
	if err != nil {
		return nil, err
	}
	defer content.Close()
	return io.ReadAll(content)
}

// IDs returns the IDs of the listed backups.
func (c Catalog) IDs(ctx context.Context) ([]string, error) {
	return namesIn(ctx, c.Store, c.dir(), entrySuffix)
}

// namesIn returns the names in a directory that end with suffix, without it.
func namesIn(ctx context.Context, store objectstore.Store, dir, suffix string) (names []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()
	for name, err := range store.List(ctx, dir) {
		if err != nil {
			return nil, fmt.Errorf("look for backups: %w", err)
		}
		// This leaves out lost+found, which only root can read.
		if name, ok := strings.CutSuffix(name, suffix); ok && objectstore.ValidName(strings.ToLower(name)) {
			names = append(names, name)
		}
	}
	return names, nil
}

// Find returns the backups of all clusters in a store. They are ordered by cluster, and the newest of each comes first.
func Find(ctx context.Context, store objectstore.Store) (all []Entry, _ error) {
	clusters, err := namesIn(ctx, store, "", "/")
	if err != nil {
		return nil, err
	}
	for _, cluster := range clusters {
		catalog := Catalog{Store: store, Cluster: cluster}
		ids, err := catalog.IDs(ctx)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			switch e, err := catalog.Get(ctx, id); {
			case err == nil:
				all = append(all, e)
			case !errors.Is(err, objectstore.ErrNotFound) && !errors.Is(err, objectstore.ErrDamaged):
				return nil, fmt.Errorf("read the description of %s: %w", id, err)
			}
		}
	}
	slices.SortFunc(all, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(b.Recovery, a.Recovery), cmp.Compare(b.Index, a.Index))
	})
	return all, nil
}
