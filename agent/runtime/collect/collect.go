// Package collect builds a tar of the files that a task's program has left in its container.
//
// The task's program controls the name, type and size of every file, so this package trusts none of them. Files are
// streamed, so memory use does not depend on their size.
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

// Source is a container whose program has ended. CopyOut returns a tar of the file or directory at path, as
// runtime.Container.CopyOut does.
type Source interface {
	CopyOut(ctx context.Context, path string) (io.ReadCloser, error)
}

// Sink receives the tar. Before each entry is written, Reserve is called with the entry's size, including its header
// and padding. If Reserve returns false, the tar can't be completed and has to be dropped.
type Sink interface {
	io.Writer
	Reserve(n int64) bool
}

// CrowdSink is a Sink that wants to be told when the tar grows to a very large number of entries. Building such a tar
// takes much memory, so the sink may limit how many of them are built at the same time.
type CrowdSink interface {
	Sink
	// Crowded is called once, when the number of entries exceeds task.MaxOutputsEntries. If Crowded returns an error,
	// Outputs stops and fails with that error.
	Crowded() error
}

// Limits holds the maximum size of the tar in bytes and the maximum number of entries.
type Limits struct {
	Bytes   int64
	Entries int
}

// OutputLimits returns the limits of a task's outputs in a cluster without an object store.
func OutputLimits() Limits {
	return Limits{Bytes: task.MaxOutputsBytes, Entries: task.MaxOutputsEntries}
}

// maxSkip limits how much the collector reads in order to get past a file that does not fit into the tar. The files
// under one output path arrive as one stream, so skipping a file means reading all of it, even the holes of a sparse
// file. If the file has more than maxSkip bytes, the collector instead drops the remaining files under that path.
const maxSkip = 16 << 30

// ErrTimeout means that the time for collecting the files is over. To signal that, cancel the context of the function
// Outputs with this cause. Outputs then returns an error, unless it was skipping a file too large for the tar. In that
// case no file is half written, so it succeeds with the files collected so far.
var ErrTimeout = errors.New("the engine did not provide them in time")

// ErrSpoolFull means that the sink has run out of space before the tar has reached its size limit. The spool is the
// disk space in which a node stores the output of tasks.
var ErrSpoolFull = errors.New(
	"the node has no space for the outputs: its spool is full, and all output in it belongs to running tasks")

// Outputs writes the files, directories and links at the given paths in the container to one tar. Each entry's name is
// its path without the leading slash.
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
	// pieces holds two buffers for file content, so that one can be filled while the other is being hashed.
	pieces [2][pieceBytes]byte
	done   task.Outputs
	// seen counts all entries, including the entries that were left out.
	seen int
	// reserved counts the bytes that have been reserved in the sink.
	reserved int64
	// linkable records the files seen so far, so that the target of a hard link can be checked. The value is true if
	// the file is in the tar, and false if it did not fit. The keys are hashes of the names, which saves memory when
	// there are many long names.
	linkable map[nameHash]bool
	// skipping is true if the last entry did not fit into the tar. Its content must still be read to reach the next
	// entry.
	skipping bool
	// timedOut is true if the time for collecting ran out while an entry was being skipped.
	timedOut bool
}

// nameHash is the first half of the SHA-256 of a file name. That is enough to tell names apart.
type nameHash [sha256.Size / 2]byte

func hashOf(name string) nameHash {
	sum := sha256.Sum256([]byte(name))
	return nameHash(sum[:])
}

// add writes the file or directory tree at path p to the tar. If p is a symbolic link, add follows the link.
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

// errLink means that a requested output path is a symbolic link, which has to be resolved first.
var errLink = errors.New("the path is a symbolic link")

// addFrom copies a file or directory tree from the container to the tar. The parameter real is its path in the
// container, and p is the path that it gets in the tar. If the tar has already exceeded its limit of entries, addFrom
// only checks that the source exists.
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

// rewrite converts a header from the container into a header for the output tar. It keeps only the basic fields, and
// renames the entry from the source path (real) to the requested path (p). It returns nil if the entry's type is not
// supported, or if the entry or its hard link target lies outside the source path.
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

// rename converts an entry's name in the container's tar into its name in the output tar. real is the path that was
// read from the container, and p is the path that the task asked for. For example, if real is "/data/v2" and p is
// "/out", then "v2/a.txt" becomes "out/a.txt". rename returns false for a name outside "v2".
func rename(name, real, p string) (string, bool) {
	name = path.Clean(name)
	rest, ok := strings.CutPrefix(name, path.Base(real))
	if !ok || rest != "" && rest[0] != '/' {
		return "", false
	}
	return p[1:] + rest, true
}

// hasTarget returns false for a hard link whose target has not been written to the tar. The target can't come later,
// because a tar always lists a file before the hard links to it.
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

// leaveOut records in the result that a file did not fit into the tar. The file's name is shortened and made valid
// UTF-8, because the result is stored in the cluster's replicated log.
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

// entry writes one entry to the tar. If the entry would exceed the size limit, it is recorded as left out instead.
func (c *collector) entry(h *tar.Header, content io.Reader) error {
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(h); err != nil {
		return err
	}
	padding := -h.Size & (block - 1)
	whole := int64(header.Len()) + h.Size + padding
	// h.Size is also checked on its own, because the sum above overflows if the size is huge.
	if h.Size > c.limits.Bytes || whole > c.limits.Bytes-c.reserved {
		if h.Typeflag == tar.TypeDir {
			// Directories are not recorded in LeftOut. If not even this directory's header fits, the files in it won't
			// fit either, and each of them is recorded when it is reached.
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

// copy copies size bytes from content to the tar, and adds them to the tar's checksum. Hashing is the slowest part, so
// each piece is hashed in the background while that piece is written and the next piece is read.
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
