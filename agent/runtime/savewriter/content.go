package savewriter

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/internal/tarfile/sparse"
)

// statBlock is the unit of Stat_t.Blocks, in bytes.
const statBlock = 512

// dataBytes estimates from a regular file's metadata how many of its bytes are not in holes.
func (e *entry) dataBytes() int64 { return min(e.stat.Size, e.stat.Blocks*statBlock) }

// findData returns the extents of the regular file e that have to be stored. f is the opened file.
//
// A file that occupies at least its length on the disk is stored whole. So written zeros, and the space that a program
// has reserved for a whole file with fallocate, are allocated again when the layer is unpacked.
func findData(ctx context.Context, f *os.File, e *entry) (sparse.Map, error) {
	length := e.stat.Size
	if e.dataBytes() == length {
		return sparse.Whole(length), nil
	}
	if length > sparse.MaxLength {
		return nil, fmt.Errorf("%w: a file must be shorter than 16 TiB, even with holes: truncate or delete %s",
			runtime.ErrTooLarge, quoted(e.path))
	}
	var data sparse.Map
	fd := int(f.Fd())
	for end := int64(0); end < length && ctx.Err() == nil; {
		start, err := unix.Seek(fd, end, unix.SEEK_DATA)
		if err == unix.ENXIO || start >= length {
			break // The rest of the file is a hole.
		}
		if err == nil {
			end, err = unix.Seek(fd, start, unix.SEEK_HOLE)
		}
		if err != nil {
			return nil, unreadable(e.path, err)
		}
		data = append(data, sparse.Extent{Offset: start, Length: min(end, length) - start})
		if len(data) == 2*sparse.MaxExtents {
			data = data.Limited() // A file can have millions of extents, which must not all be in memory.
		}
	}
	return data.Limited(), context.Cause(ctx)
}

// copyData writes the given extents of the regular file e, one after the other. f is the opened file.
func copyData(ctx context.Context, to io.Writer, f *os.File, e *entry, data sparse.Map, buffer []byte) error {
	for _, x := range data {
		for at := x.Offset; at < x.End(); at += int64(len(buffer)) {
			piece := buffer[:min(x.End()-at, int64(len(buffer)))]
			if _, err := f.ReadAt(piece, at); err != nil {
				return unreadable(e.path, err)
			}
			_, err := to.Write(piece)
			if err = cmp.Or(err, context.Cause(ctx)); err != nil {
				return err
			}
		}
	}
	return nil
}
