package objectstore

import (
	"context"
	"encoding/binary"
	"io"

	"ecs/internal/task"
)

// offsetBytes is the size of a number in the index of a bundle.
const offsetBytes = 8

// BundleIndex is the last part of the stream of a task.Bundle. The entries come first, one after the other. The
// index then has the offset at which each entry ends, in little-endian order. Stored data depends on this format.
type BundleIndex []byte

// Add notes that the next entry ends at an offset of the stream.
func (x *BundleIndex) Add(end int64) { *x = binary.LittleEndian.AppendUint64(*x, uint64(end)) }

// Count returns the number of entries.
func (x BundleIndex) Count() int { return len(x) / offsetBytes }

// Offsets returns where count entries of a bundle begin, from the number first on, and then where the last of
// them ends. The bundle must have these entries. The errors are those of Reader.Next.
func (f Folder) Offsets(ctx context.Context, b task.Bundle, first, count int) ([]int64, error) {
	entriesEnd := b.Bytes - int64(b.Count)*offsetBytes
	if entriesEnd < 0 {
		return nil, ErrDamaged
	}
	index := make([]byte, (count+1)*offsetBytes)
	wanted, end := index, entriesEnd+int64(first-b.First+count)*offsetBytes
	if first == b.First {
		wanted = index[offsetBytes:] // the first entry begins at 0
	}
	r := f.Reader(ctx, b.Name, b.Bytes, end-int64(len(wanted)), end)
	defer r.Close()
	if _, err := io.ReadFull(r, wanted); err != nil {
		return nil, err
	}
	offsets, previous := make([]int64, count+1), int64(0)
	for i := range offsets {
		offsets[i] = int64(binary.LittleEndian.Uint64(index[i*offsetBytes:]))
		if offsets[i] < previous || offsets[i] > entriesEnd {
			return nil, ErrDamaged
		}
		previous = offsets[i]
	}
	return offsets, nil
}
