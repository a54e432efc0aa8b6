package savewriter

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"io"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
)

// endOfTar is how many zeros end a tar.
const endOfTar = 1024

var errMoved = errors.New("the file has changed since it was listed")

// copier reads the items of a layer from a container, and keeps them in a spool until the layer is written.
type copier struct {
	spool   runtime.Spool
	full    bool  // the spool takes nothing more, or there is none
	size    int64 // of the spool
	spooled map[item]extent
	buffer  []byte
}

type extent struct{ start, end int64 }

func newCopier(spool runtime.Spool) *copier {
	return &copier{spool: spool, full: spool == nil, spooled: map[item]extent{}, buffer: make([]byte, copyAtOnce)}
}

// Write appends to the spool.
func (c *copier) Write(p []byte) (int, error) {
	if _, err := c.spool.Write(p); err != nil {
		c.full = true
		return 0, err
	}
	c.size += int64(len(p))
	return len(p), nil
}

func (c *copier) has(i item) bool {
	at, ok := c.spooled[i]
	return ok && at.end <= c.size
}

// lacks returns how much work it is to copy the items that are not in the spool, in bytes.
func (c *copier) lacks(items []item) (bytes int64) {
	const opening = 16 << 10 // a file takes about as long to open as so many bytes take to copy
	for _, i := range items {
		if !c.has(i) {
			bytes += i.Size + opening
		}
	}
	return bytes
}

// keep adds items to the spool until that is full. Unless the container is frozen, it skips those that could change without
// getting another stamp. A copy of any other may be torn too, but then no later listing asks for it.
func (c *copier) keep(ctx context.Context, from Source, items []item, frozen bool) error {
	r := c.reader(from, frozen)
	defer r.finder.close()
	out := bufio.NewWriterSize(c, copyAtOnce)
	defer out.Flush() // an error sets c.full
	for _, i := range items {
		if c.full || c.has(i) {
			continue
		}
		start := c.size + int64(out.Buffered())
		if err := r.write(ctx, out, i); err == nil {
			c.spooled[i] = extent{start, c.size + int64(out.Buffered())}
		} else if frozen && !c.full || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// writeLayer writes the items as a tar. It uses from only for those that are not in the spool, and it must then be frozen.
func (c *copier) writeLayer(ctx context.Context, to io.Writer, from Source, items []item) (err error) {
	r := c.reader(from, true)
	defer r.finder.close()
	for _, i := range items {
		if c.has(i) {
			err = c.replay(to, c.spooled[i])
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
	n, err := io.CopyBuffer(struct{ io.Writer }{to}, io.NewSectionReader(c.spool, at.start, at.end-at.start), c.buffer)
	if err == nil && n < at.end-at.start {
		return io.ErrUnexpectedEOF
	}
	return err
}

// itemReader turns items into entries of a tar.
type itemReader struct {
	archive archive
	finder  finder
	frozen  bool
}

func (c *copier) reader(from Source, frozen bool) *itemReader {
	return &itemReader{archive{from: from, buffer: c.buffer}, finder{root: from.Root}, frozen}
}

func (r *itemReader) write(ctx context.Context, to io.Writer, i item) (err error) {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	a := &r.archive
	a.out, a.firstName = tar.NewWriter(to), func(*entry) (string, error) { return i.linkTo, nil }
	if dir, name := split(i.path); i.Kind == deleted {
		err = a.add(ctx, &entry{path: join(dir, whiteoutPrefix+name)})
	} else {
		err = r.finder.with(i.path, func(e *entry) error {
			if !r.frozen {
				if stampOf(&e.stat) != i.Stamp || a.from.Writers.mayChange(e) {
					return errMoved
				}
				a.out = tar.NewWriter(whileUnchanged{to, e.handle, i.Stamp})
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

// whileUnchanged fails as soon as a large file changes. The rest of its copy would only take time, and room in the spool.
type whileUnchanged struct {
	to     io.Writer
	handle int
	stamp  uint64
}

func (w whileUnchanged) Write(p []byte) (int, error) {
	var now unix.Stat_t
	if len(p) == copyAtOnce && (unix.Fstat(w.handle, &now) != nil || stampOf(&now) != w.stamp) {
		return 0, errMoved
	}
	return w.to.Write(p)
}
