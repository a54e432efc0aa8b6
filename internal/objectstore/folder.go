package objectstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
)

// The format of a stream. Stored data depends on these numbers, so they cannot change.
const (
	// PartBytes is how much of a stream each of its objects holds. The last one may hold less.
	PartBytes = 8 << 20
	// BlockBytes is the length of the blocks in an object. Each is followed by its CRC-32C, so that a
	// range can be checked without reading the rest.
	BlockBytes = 32 << 10

	storedBlock = BlockBytes + crc32.Size
	storedPart  = PartBytes / BlockBytes * storedBlock
)

// Folder is the place in a store for the objects of one task or batch.
type Folder struct {
	Store Store
	Path  string // without a slash at its end
}

// NewName returns a name for a stream of a kind, such as "stdout". Nobody can guess it, so a stolen
// agent cannot take the name before the agent that runs the task.
func NewName(kind string) string { return kind + "-" + strings.ToLower(rand.Text()) }

// ValidName reports whether name could come from NewName. A name that an agent reports must be
// checked, because another one could lead into the folder of another task.
func ValidName(name string) bool {
	return name != "" && len(name) <= 64 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// object returns the name of the object that holds the byte at an offset of a stream.
func (f Folder) object(name string, offset int64) string {
	return fmt.Sprintf("%s/%s.%06d", f.Path, name, offset/PartBytes)
}

// blockSum returns the checksum of the block at an offset of a stream. It covers the name and the
// offset too, so that an object in the place of another counts as damaged.
func blockSum(name string, offset int64, block []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	place := crc32.Checksum(fmt.Appendf(nil, "%s@%d", name, offset), table)
	return crc32.Update(place, table, block)
}

// Find returns nil if all objects of a stream with size bytes are there, and ErrNotFound if one is missing
// or too short. It reads only the last byte of each.
func (f Folder) Find(ctx context.Context, name string, size int64) error {
	return f.findExcept(ctx, name, size, nil)
}

// FindByList is like Find, but lists the folder instead of making a request for each object. It notices
// every missing object. It may overlook an object that is too short, unless that is the stream's last one.
func (f Folder) FindByList(ctx context.Context, name string, size int64) error {
	listed := make(map[string]bool)
	for object := range f.Store.List(ctx, f.Path+"/") { // a failing store also fails the reads
		listed[f.Path+"/"+object] = true
	}
	delete(listed, f.object(name, size-1))
	// An object that is not listed may still be readable: a cluster that was restored as a copy of
	// another one also reads from the directory of that cluster.
	return f.findExcept(ctx, name, size, listed)
}

func (f Folder) findExcept(ctx context.Context, name string, size int64, known map[string]bool) error {
	for offset := int64(0); offset < size; offset += PartBytes {
		if known[f.object(name, offset)] {
			continue
		}
		found, err := f.bytesFromLast(ctx, name, size, offset)
		if err != nil {
			return err
		}
		if found == 0 {
			return ErrNotFound
		}
	}
	return nil
}

// CheckLengths is like Find, but returns ErrDamaged if an object is too short or too long.
func (f Folder) CheckLengths(ctx context.Context, name string, size int64) error {
	for offset := int64(0); offset < size; offset += PartBytes {
		found, err := f.bytesFromLast(ctx, name, size, offset)
		if err != nil {
			return err
		}
		if found != 1 {
			return ErrDamaged
		}
	}
	return nil
}

// bytesFromLast reads two bytes of the object that begins at an offset of a stream, from where its last byte should be.
// It returns how many it gets, which is 0 if the object is too short, and 2 if the object is too long.
func (f Folder) bytesFromLast(ctx context.Context, name string, size, offset int64) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, readTries*readSilence)
	defer cancel()
	length := min(PartBytes, size-offset)
	blocks := (length + BlockBytes - 1) / BlockBytes
	content, err := f.Store.Read(ctx, f.object(name, offset), length+blocks*crc32.Size-1, 2)
	if err != nil {
		return 0, err
	}
	defer content.Close()
	found, err := io.ReadAll(content)
	return len(found), err
}

// Delete removes the objects in the folder, and returns how many it has removed. It goes on after an
// object that the store refuses to delete, and returns the first error.
func (f Folder) Delete(ctx context.Context) (removed int, first error) {
	for name, err := range f.Store.List(ctx, f.Path+"/") {
		if err == nil {
			err = f.Store.Delete(ctx, f.Path+"/"+name)
		}
		if err == nil {
			removed++
			continue
		}
		first = cmp.Or(first, fmt.Errorf("delete the objects in %s: %w", f.Path, err))
		if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) { // each further object could take as long
			break
		}
	}
	return removed, first
}
