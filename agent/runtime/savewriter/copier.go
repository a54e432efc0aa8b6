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

// copier reads the entries of a layer from a container. It keeps them in a temporary file (the spool) until the layer
// is written.
type copier struct {
	spool   runtime.Spool
	full    bool  // full is true if the spool accepts no more data, or if there is no spool.
	size    int64 // size is the number of bytes in the spool.
	spooled map[version]extent
	buffer  []byte
}

type extent struct{ start, end int64 }

func newCopier(spool runtime.Spool) *copier {
	return &copier{spool: spool, full: spool == nil, spooled: map[version]extent{}, buffer: make([]byte, copyAtOnce)}
}

// Write appends p to the temporary file c.spool.
func (c *copier) Write(p []byte) (int, error) {
	if _, err := c.spool.Write(p); err != nil {
		c.full = true
		return 0, err
	}
	c.size += int64(len(p))
	return len(p), nil
}

func (c *copier) has(i item) bool {
	at, ok := c.spooled[i.version()]
	return ok && at.end <= c.size
}

// remainingWork estimates the work of copying the items that have not been copied yet. The result is their size in
// bytes, plus a fixed cost for each item.
func (c *copier) remainingWork(items []item) (bytes int64) {
	// Opening a file takes about as long as copying this many bytes.
	const opening = 16 << 10
	for _, i := range items {
		if !c.has(i) {
			bytes += i.Size + opening
		}
	}
	return bytes
}

// keep copies the items from the container to the temporary file c.spool, and stops when that file is full.
//
// If the container is running, a file may change while it is being copied. The inconsistent copy is never used: the key
// of c.spooled includes a hash of the file's metadata, and the change alters that hash. A write through a memory
// mapping may not alter the metadata. So while the container runs, keep skips the files that may be mapped.
func (c *copier) keep(ctx context.Context, from Source, items []item, frozen bool) error {
	r := c.reader(from, frozen)
	defer r.close()
	out := bufio.NewWriterSize(c, copyAtOnce)
	defer out.Flush() // The error can be ignored, because a failed write sets c.full.
	for _, i := range items {
		if c.full || c.has(i) {
			continue
		}
		start := c.size + int64(out.Buffered())
		err := r.write(ctx, out, i)
		if err == nil {
			c.spooled[i.version()] = extent{start, c.size + int64(out.Buffered())}
			continue
		}
		canSkip := !frozen || c.full
		if !canSkip || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// writeLayer writes the items as a tar archive. If an item has already been copied to the temporary file c.spool, it is
// read from there. Any other item is read from the container, which must then be frozen.
func (c *copier) writeLayer(ctx context.Context, to io.Writer, from Source, items []item) (err error) {
	r := c.reader(from, true)
	defer r.close()
	for _, i := range items {
		if c.has(i) {
			err = c.replay(to, c.spooled[i.version()])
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
	a.firstName = func(*entry) (string, error) { return i.linkTo, nil }
	if i.Kind == deleted {
		dir, name := split(i.path)
		err = a.add(ctx, &entry{path: join(dir, whiteoutPrefix+name)})
	} else {
		err = r.finder.with(i.path, func(e *entry) error {
			if !r.frozen {
				if stampOf(&e.stat) != i.Stamp || a.from.Writers.mayChange(e) {
					return errChanged
				}
				a.out = sparse.NewWriter(whileUnchanged{to, e.handle, i.Stamp})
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

// whileUnchanged is a writer through which a file of a running container is copied. Write fails if the metadata of the
// original file has changed. The copy is then useless, and finishing it would waste time and disk space. Write checks
// only when it gets a full buffer (copyAtOnce bytes), so small files are not checked.
type whileUnchanged struct {
	to     io.Writer
	handle int
	stamp  uint64
}

func (w whileUnchanged) Write(p []byte) (int, error) {
	if len(p) == copyAtOnce {
		var now unix.Stat_t
		err := unix.Fstat(w.handle, &now)
		if err != nil || stampOf(&now) != w.stamp {
			return 0, errChanged
		}
	}
	return w.to.Write(p)
}
