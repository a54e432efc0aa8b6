package savewriter

import (
	"bufio"
	"context"
	"errors"
	"io"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/internal/tarfile/sparse"
)

// endOfTar is the number of zero bytes at the end of a tar.
const endOfTar = 1024

var errChanged = errors.New("the file has changed since it was listed")

// copier copies the entries of a layer from a container to a temporary file, the spool. The entries wait there until
// the layer is written.
type copier struct {
	spool   runtime.Spool
	full    bool  // full is true if the spool accepts no more data, or if there is no spool.
	size    int64 // size is the number of bytes in the spool.
	spooled map[spoolKey]extent
	buffer  []byte
}

type extent struct{ start, end int64 }

func newCopier(spool runtime.Spool) *copier {
	return &copier{spool: spool, full: spool == nil, spooled: map[spoolKey]extent{},
		buffer: make([]byte, copyBufferSize)}
}

// Write appends p to the spool.
func (c *copier) Write(p []byte) (int, error) {
	if _, err := c.spool.Write(p); err != nil {
		c.full = true
		return 0, err
	}
	c.size += int64(len(p))
	return len(p), nil
}

func (c *copier) has(i item) bool {
	at, ok := c.spooled[i.spoolKey()]
	return ok && at.end <= c.size
}

// remainingWork estimates the work of copying the items that are not yet in the spool, the save's temporary file. The
// result is the total size of those items in bytes, plus openCostBytes for each item.
func (c *copier) remainingWork(items []item) (bytes int64) {
	// Opening a file takes about as long as copying this many bytes.
	const openCostBytes = 16 << 10
	for _, i := range items {
		if !c.has(i) {
			bytes += i.Size + openCostBytes
		}
	}
	return bytes
}

// spoolItems copies the given files from the container to a temporary file, the spool. It stops when the spool is full.
//
// Unless the container is frozen, a file may change while it is being copied. That is harmless: copies are looked up by
// a hash of the file's metadata, so the outdated copy no longer matches and is never used. However, a write through a
// memory mapping may leave the metadata unchanged. So unless the container is frozen, spoolItems skips the files that
// may be mapped.
func (c *copier) spoolItems(ctx context.Context, from Source, items []item, frozen bool) error {
	r := c.reader(from, frozen)
	defer r.close()
	out := bufio.NewWriterSize(c, copyBufferSize)
	defer out.Flush() // The error can be ignored, because a failed write sets c.full.
	for _, i := range items {
		if c.full || c.has(i) {
			continue
		}
		start := c.size + int64(out.Buffered())
		err := r.write(ctx, out, i)
		if err == nil {
			c.spooled[i.spoolKey()] = extent{start, c.size + int64(out.Buffered())}
			continue
		}
		canSkip := !frozen || c.full
		if !canSkip || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// writeLayer writes the given entries of a layer as a tar archive. If an entry has already been copied to the save's
// temporary file (c.spool), writeLayer uses that copy. It reads all other entries from the container, which must be
// frozen if there are any.
func (c *copier) writeLayer(ctx context.Context, to io.Writer, from Source, items []item) (err error) {
	r := c.reader(from, true)
	defer r.close()
	for _, i := range items {
		if c.has(i) {
			err = c.replay(to, c.spooled[i.spoolKey()])
		} else {
			err = r.write(ctx, to, i)
		}
		if err != nil {
			return err
		}
	}
	_, err = to.Write(make([]byte, endOfTar))
	return err
}

func (c *copier) replay(to io.Writer, at extent) error {
	section := io.NewSectionReader(c.spool, at.start, at.end-at.start)
	n, err := io.CopyBuffer(struct{ io.Writer }{to}, section, c.buffer)
	if err == nil && n < at.end-at.start {
		return io.ErrUnexpectedEOF
	}
	return err
}

// itemReader reads files from a container and writes them as entries of a tar.
type itemReader struct {
	archive archive
	finder  finder
	frozen  bool
}

func (c *copier) reader(from Source, frozen bool) *itemReader {
	a := archive{from: from, opener: newOpener(from, frozen), buffer: c.buffer}
	return &itemReader{a, finder{root: from.Root}, frozen}
}

func (r *itemReader) close() {
	r.finder.close()
	r.archive.opener.close()
}

func (r *itemReader) write(ctx context.Context, to io.Writer, i item) (err error) {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	a := &r.archive
	a.out = sparse.NewWriter(to)
	a.hardLinkTarget = func(*entry) (string, error) { return i.linkTo, nil }
	if i.Kind == deleted {
		dir, name := split(i.path)
		err = a.add(ctx, &entry{path: join(dir, whiteoutPrefix+name)})
	} else {
		err = r.finder.with(i.path, func(e *entry) error {
			if !r.frozen {
				if stampOf(&e.stat) != i.Stamp || a.from.Writers.mayChange(e) {
					return errChanged
				}
				a.out = sparse.NewWriter(changeCheckWriter{to, e.handle, i.Stamp})
			}
			return a.add(ctx, e)
		})
	}
	if err == nil && i.Kind == opaqueDir {
		err = a.add(ctx, &entry{path: join(i.path, opaqueMarker)})
	}
	if err != nil {
		return err
	}
	return a.out.Flush()
}

// changeCheckWriter aborts the copy of a file when the file's metadata changes. The copy is useless by then, and
// finishing it would waste time and disk space. Only a Write of a full buffer (copyBufferSize bytes) checks the
// metadata, so small files are never checked.
type changeCheckWriter struct {
	to     io.Writer
	handle int
	stamp  uint64
}

func (w changeCheckWriter) Write(p []byte) (int, error) {
	if len(p) == copyBufferSize {
		var now unix.Stat_t
		err := unix.Fstat(w.handle, &now)
		if err != nil || stampOf(&now) != w.stamp {
			return 0, errChanged
		}
	}
	return w.to.Write(p)
}
