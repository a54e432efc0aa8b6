package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/metadb"
	"go.etcd.io/bbolt"

	"ecs/internal/atomicfile"
)

// rewriteDatabase replaces the database at path by a new one with the same keys and values. bbolt
// has no checksums for its pages, and uses some of their fields only when it writes: a changed
// byte there would make a later write overwrite other pages, or exhaust the memory.
func rewriteDatabase(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) && !hasSegments(filepath.Dir(path)) {
		return nil // the log is new
	}
	if err == nil && info.Size() == 0 {
		err = errors.New("the file is empty")
	}
	var content buckets
	if err == nil {
		err = unpanicked(func() error { content, err = readDatabase(path); return err })
	}
	if identity, ok := content[metadb.StableBucket][IdentityKey]; ok && err == nil {
		err = checkIdentity(identity)
	}
	if err != nil {
		return asDamage(path, err)
	}
	if err := writeDatabase(path, content); err != nil {
		return fmt.Errorf("rewrite %s: %w", path, err)
	}
	return nil
}

// buckets are the values of a database by bucket and key.
type buckets map[string]map[string][]byte

// readDatabase lets bbolt read only the two pages that have a checksum. In all others bbolt follows
// offsets without checking them, so that damage can send it in a circle, or crash the garbage
// collector.
func readDatabase(path string) (buckets, error) {
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer db.Close() // it was only read
	var root uint64
	if err := db.View(func(tx *bbolt.Tx) error { root = uint64(tx.Cursor().Bucket().Root()); return nil }); err != nil {
		return nil, err
	}
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return parseBuckets(file, uint64(db.Info().PageSize), root)
}

// In bbolt's format, the headers of a page, of a value and of a bucket all have this size.
const headerSize = 16

// parseBuckets returns raft-wal's buckets from a database whose list of buckets is on the page root.
func parseBuckets(file []byte, pageSize, root uint64) (buckets, error) {
	page := func(number uint64) []byte {
		if number > uint64(len(file))/pageSize {
			return nil
		}
		return file[number*pageSize:]
	}
	list, err := parseLeaf(page(root))
	if err != nil {
		return nil, err
	}
	content := buckets{}
	for _, name := range []string{metadb.MetaBucket, metadb.StableBucket} {
		bucket := list[name]
		if len(bucket) < headerSize {
			return nil, errMalformed
		}
		// A bucket starts with the number of its page. A small one has 0, and its page follows.
		leaf := bucket[headerSize:]
		if number := binary.NativeEndian.Uint64(bucket); number != 0 {
			leaf = page(number)
		}
		if content[name], err = parseLeaf(leaf); err != nil {
			return nil, err
		}
	}
	return content, nil
}

// parseLeaf returns the keys and values of a page. bbolt never splits a page that has as few keys
// as these, so a page of any other kind than a leaf is malformed.
func parseLeaf(page []byte) (map[string][]byte, error) {
	const leaf, maxKeys = 2, 64
	if len(page) < headerSize {
		return nil, errMalformed
	}
	kind, count := binary.NativeEndian.Uint16(page[8:]), int(binary.NativeEndian.Uint16(page[10:]))
	if kind != leaf || count > maxKeys || len(page) < (1+count)*headerSize {
		return nil, errMalformed
	}
	values := make(map[string][]byte)
	for i := range count {
		// Each value has a header with flags, the key's distance from that header, and both lengths.
		from := page[(1+i)*headerSize:]
		field := func(n int) uint64 { return uint64(binary.NativeEndian.Uint32(from[4*n:])) }
		key, value, end := field(1), field(1)+field(2), field(1)+field(2)+field(3)
		if key == value || value-key > bbolt.MaxKeySize || end > uint64(len(from)) {
			return nil, errMalformed
		}
		values[string(from[key:value])] = from[value:end]
	}
	return values, nil
}

func writeDatabase(path string, content buckets) error {
	temporary := path + ".tmp"
	if err := os.RemoveAll(temporary); err != nil {
		return err
	}
	db, err := bbolt.Open(temporary, 0o600, nil)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for name, values := range content {
			bucket, err := tx.CreateBucket([]byte(name))
			if err != nil {
				return err
			}
			for key, value := range values {
				if err := bucket.Put([]byte(key), value); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}
