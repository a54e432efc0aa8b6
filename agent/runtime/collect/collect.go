// Package collect builds a tar of the files that a task's program has left in its container.
//
// The program controls every name, type and size, so the package trusts none of them. The memory that a collection uses
// does not depend on the size of the files.
package collect

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"strings"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

const (
	// block is the block size of the tar format.
	block = 512
	// trailer is the number of zero bytes at the end of a tar.
	trailer     = 2 * block
	permissions = 0o7777
	pieceBytes  = 256 << 10
)

// Source is a container whose program has ended. Its method is that of runtime.Container.
type Source interface {
	CopyOut(ctx context.Context, path string) (io.ReadCloser, error)
}

// Sink receives the tar. Before an entry is written, Reserve is called with the entry's whole size. If Reserve returns
// false, the tar can't be completed and has to be dropped.
type Sink interface {
	io.Writer
	Reserve(n int64) bool
}

// CrowdSink is a Sink that limits how many collections may have a very large number of entries. The limit is needed
// because each entry takes memory.
type CrowdSink interface {
	Sink
	// Crowded is called once, when Outputs has seen more than task.MaxOutputsEntries entries. Its error
	// ends the collection.
	Crowded() error
}

// Limits are the maximum size of the tar and its number of entries.
type Limits struct {
	Bytes   int64
	Entries int
}

// OutputLimits returns the limits of a task's outputs in a cluster without an object store.
func OutputLimits() Limits {
	return Limits{Bytes: task.MaxOutputsBytes, Entries: task.MaxOutputsEntries}
}

// maxSkip is the size of the largest file that can be skipped. If a larger file is left out, the collection of its
// output path ends there. To reach the files after it, the whole file would have to be read, including the holes of a
// sparse file.
const maxSkip = 16 << 30

// ErrTimeout is the cause with which a caller cancels the context of Outputs when the time for collecting is over. If
// Outputs is skipping over a left-out file at that moment, it keeps the files that it has collected so far.
var ErrTimeout = errors.New("the engine did not provide them in time")

// ErrSpoolFull means that the sink has no space, although the limits allow more.
var ErrSpoolFull = errors.New(
	"the node has no space for the outputs: its spool is full, and all output in it belongs to running tasks")

// Outputs writes the files, directories and links at the paths to one tar. Each entry is named by its path without the
// leading slash.
//
//   - Devices and pipes are left out. A hard link is left out if its target is not in the tar.
//   - If one of the paths is itself a symbolic link, the link is followed. Its target is written under the path's name.
//   - A file that would exceed the size limit is left out, and the result names it. Later files may still fit.
//   - The tar ends when the limit of entries is reached.
//   - The result also lists the paths that don't exist.
//
// After an error from the source, the sink or ctx, the tar is unusable.
func Outputs(ctx context.Context, from Source, paths []string, to Sink, l Limits) (task.Outputs, error) {
	c := &collector{from: from, to: to, limits: l, sum: sha256.New(), linkable: make(map[nameHash]bool)}
	if err := c.reserve(trailer); err != nil {
		return task.Outputs{}, err
	}
	for i, p := range paths {
		if c.timedOut {
			c.leaveOut(p[1:], 0)
			continue
		}
		err := c.add(ctx, p)
		switch {
		case errors.Is(err, runtime.ErrNoPath):
			c.done.Missing = append(c.done.Missing, i)
		case err != nil && ctx.Err() != nil:
			return task.Outputs{}, fmt.Errorf("collect %s: %w", p, context.Cause(ctx))
		case err != nil:
			return task.Outputs{}, fmt.Errorf("collect %s: %w", p, err)
		}
	}
	if err := c.write(make([]byte, trailer)); err != nil {
		return task.Outputs{}, err
	}
	c.done.SHA256 = [sha256.Size]byte(c.sum.Sum(nil))
	return c.done, nil
}

type collector struct {
	from   Source
	to     Sink
	limits Limits
	sum    hash.Hash
	// pieces holds two buffers, so that the method copy can fill one while the other is being hashed.
	pieces [2][pieceBytes]byte
	done   task.Outputs
	// seen counts all entries, including the entries that were left out.
	seen int
	// reserved counts the bytes that have been reserved in the sink.
	reserved int64
	// linkable holds the entries that a hard link may refer to. The value is false if the entry was left out. The names
	// are hashed, because a name may be long and there may be limits.Entries names.
	linkable map[nameHash]bool
	// skipping is true if the last entry was left out. Its content must still be read to reach the next entry.
	skipping bool
	// timedOut is true if the time for collecting ran out while an entry was being skipped.
	timedOut bool
}

// nameHash is half of a SHA-256, which is enough to tell names apart.
type nameHash [sha256.Size / 2]byte

func hashOf(name string) nameHash {
	sum := sha256.Sum256([]byte(name))
	return nameHash(sum[:])
}

// add writes everything at p to the tar.
func (c *collector) add(ctx context.Context, p string) error {
	err := c.addFrom(ctx, p, p)
	if !errors.Is(err, errLink) {
		return err
	}
	real, err := resolve(ctx, c.from, p)
	if err != nil {
		return err
	}
	return c.addFrom(ctx, real, p)
}

// errLink means that a path is itself a symbolic link.
var errLink = errors.New("the path is a symbolic link")

// addFrom writes everything at the path real to the tar, under the name p. Once the limit of entries has been exceeded,
// addFrom only checks whether the path exists.
func (c *collector) addFrom(ctx context.Context, real, p string) error {
	content, err := c.from.CopyOut(ctx, real)
	if err != nil {
		return err
	}
	defer content.Close() // An error from Close does not affect the data that has been read.
	in := tar.NewReader(content)
	for c.seen <= c.limits.Entries {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && c.skipping && errors.Is(context.Cause(ctx), ErrTimeout):
			c.timedOut = true
			return nil
		case err != nil:
			return err
		}
		c.skipping = false
		if h.Typeflag == tar.TypeSymlink && path.Clean(h.Name) == path.Base(real) {
			return errLink
		}
		c.seen++
		if c.seen > c.limits.Entries {
			c.done.Truncated = true
			return nil
		}
		if to, ok := c.to.(CrowdSink); ok && c.seen == task.MaxOutputsEntries+1 {
			if err := to.Crowded(); err != nil {
				return err
			}
		}
		plain := rewrite(h, real, p)
		if plain != nil && c.hasTarget(plain) {
			if err := c.entry(plain, in); err != nil {
				return err
			}
		}
		if c.skipping && h.Size > maxSkip {
			return nil
		}
	}
	return nil
}

// rewrite returns a new header that has only the fields that are kept, with the name moved from real to p. It returns
// nil if the entry has to be left out: its type is not supported, or its name or hard link target is outside of real.
func rewrite(h *tar.Header, real, p string) *tar.Header {
	name, ok := rename(h.Name, real, p)
	if !ok {
		return nil
	}
	plain := &tar.Header{
		Typeflag: h.Typeflag,
		Name:     name,
		Mode:     h.Mode & permissions,
		Uid:      h.Uid,
		Gid:      h.Gid,
		ModTime:  h.ModTime.Truncate(time.Second),
	}
	switch h.Typeflag {
	case tar.TypeReg:
		plain.Size = h.Size
	case tar.TypeDir:
		plain.Name += "/"
	case tar.TypeSymlink:
		plain.Linkname = retarget(h, real, p)
	case tar.TypeLink:
		plain.Linkname, ok = rename(h.Linkname, real, p)
		if !ok {
			return nil
		}
	default:
		return nil
	}
	return plain
}

// rename replaces the first element of name by p without its leading slash. It returns false unless that first element
// equals the last element of real.
func rename(name, real, p string) (string, bool) {
	name = path.Clean(name)
	rest, ok := strings.CutPrefix(name, path.Base(real))
	if !ok || rest != "" && rest[0] != '/' {
		return "", false
	}
	return p[1:] + rest, true
}

// hasTarget returns false for a hard link whose target is not in the tar. The target
// always comes before the link.
func (c *collector) hasTarget(h *tar.Header) bool {
	if h.Typeflag != tar.TypeLink {
		return true
	}
	there, known := c.linkable[hashOf(h.Linkname)]
	if known && !there {
		c.leaveOut(h.Name, 0)
	}
	return there
}

// leaveOut records a file that did not fit. The name is shortened and made valid UTF-8, so that the log can store it.
func (c *collector) leaveOut(name string, size int64) {
	c.done.Truncated = true
	c.done.LeftOutCount++
	if len(c.done.LeftOut) == task.MaxLeftOut {
		return
	}
	name = strings.ToValidUTF8("/"+name, "\uFFFD")
	if cut := len(name) - task.MaxLeftOutPath; cut > 0 {
		// The beginning is cut off, because the end of a path identifies the file best.
		name = "..." + strings.ToValidUTF8(name[cut+len("..."):], "")
	}
	c.done.LeftOut = append(c.done.LeftOut, task.LeftOut{Path: name, Bytes: size})
}

// entry writes one entry, or leaves it out.
func (c *collector) entry(h *tar.Header, content io.Reader) error {
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(h); err != nil {
		return err
	}
	padding := -h.Size & (block - 1)
	whole := int64(header.Len()) + h.Size + padding
	// h.Size is checked on its own, because a huge size can make the sum whole overflow.
	if h.Size > c.limits.Bytes || whole > c.limits.Bytes-c.reserved {
		if h.Typeflag == tar.TypeDir {
			// The result need not name the directory. Its files don't fit either, and the result names those files.
			c.done.Truncated = true
			return nil
		}
		c.leaveOut(h.Name, h.Size)
		c.linkable[hashOf(h.Name)] = false
		c.skipping = true
		return nil
	}
	if err := c.reserve(whole); err != nil {
		return err
	}
	if err := c.write(header.Bytes()); err != nil {
		return err
	}
	if err := c.copy(content, h.Size); err != nil {
		return err
	}
	c.done.Entries++
	if h.Typeflag != tar.TypeDir {
		c.linkable[hashOf(h.Name)] = true
	}
	return c.write(make([]byte, padding))
}

// copy writes size bytes of content. Hashing takes longer than everything else, so each piece is hashed in the
// background while the piece is written and the next piece is read.
func (c *collector) copy(content io.Reader, size int64) error {
	var hashing sync.WaitGroup
	defer hashing.Wait()
	for i := 0; size > 0; i++ {
		piece := c.pieces[i%2][:min(size, pieceBytes)]
		_, err := io.ReadFull(content, piece)
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		hashing.Wait()
		hashing.Go(func() { c.sum.Write(piece) })
		n, err := c.to.Write(piece)
		c.done.Bytes += int64(n)
		size -= int64(n)
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *collector) reserve(n int64) error {
	if !c.to.Reserve(n) {
		return ErrSpoolFull
	}
	c.reserved += n
	return nil
}

func (c *collector) write(p []byte) error {
	c.sum.Write(p)
	n, err := c.to.Write(p)
	c.done.Bytes += int64(n)
	return err
}
