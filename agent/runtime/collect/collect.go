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
	// blockBytes is the block size of the tar format.
	blockBytes = 512
	// trailerBytes is the number of zero bytes at the end of a tar.
	trailerBytes = 2 * blockBytes
	permissions  = 0o7777
	chunkBytes   = 256 << 10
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

// ManyEntriesSink is a Sink that is notified when the tar exceeds 65,536 entries (files, directories and links).
// Building a tar of that size takes a lot of memory, so the sink may limit how many of these tars are built at once.
type ManyEntriesSink interface {
	Sink
	// OnManyEntries is called once, when the number of entries exceeds task.MaxOutputsEntries. If OnManyEntries returns
	// an error, the collection stops and fails with that error.
	OnManyEntries() error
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

// maxSkipBytes limits how much the collector reads to get past a file that does not fit into the tar. If the file is
// larger, the collector gives up on the remaining files under the same output path.
//
// The files under one path arrive as one stream. So skipping a file means reading all of it, even the holes of a sparse
// file.
const maxSkipBytes = 16 << 30

// ErrTimeout means that the time for collecting the files is over. The caller of [Outputs] passes it as the cause when
// it cancels the context.
//
// Outputs then normally fails. But if it was skipping a file that is too large for the tar, it succeeds with the files
// collected so far, because no file in the tar is half written.
var ErrTimeout = errors.New("the engine did not provide them in time")

// ErrSpoolFull means that the [Sink] has run out of space before the tar has reached its size limit. The Sink writes to
// the spool, which is the disk space in which a node stores the output of tasks.
var ErrSpoolFull = errors.New(
	"the node has no space for the outputs: its spool is full, and all output in it belongs to running tasks")

// Outputs writes the files, directories and links at the given paths in the container to one tar. Each entry's name is
// its path without the leading slash.
//
//   - Devices and pipes are left out. A hard link is left out if its target is not in the tar.
//   - If one of the paths is itself a symbolic link, the link is followed. Its target is written under the
//     path's name.
//   - A file is left out if it would make the tar larger than l.Bytes. Later files may still fit.
//   - No more files are added once l.Entries entries have been read from the container.
//
// The returned value lists the paths that don't exist, and the first files that did not fit. If Outputs returns an
// error, the tar is unusable.
func Outputs(ctx context.Context, from Source, paths []string, to Sink, l Limits) (task.Outputs, error) {
	c := &collector{from: from, to: to, limits: l, sum: sha256.New(), inTar: make(map[nameHash]bool)}
	if err := c.reserve(trailerBytes); err != nil {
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
			c.result.Missing = append(c.result.Missing, i)
		case err != nil && ctx.Err() != nil:
			return task.Outputs{}, fmt.Errorf("collect %s: %w", p, context.Cause(ctx))
		case err != nil:
			return task.Outputs{}, fmt.Errorf("collect %s: %w", p, err)
		}
	}
	if err := c.write(make([]byte, trailerBytes)); err != nil {
		return task.Outputs{}, err
	}
	c.result.SHA256 = [sha256.Size]byte(c.sum.Sum(nil))
	return c.result, nil
}

type collector struct {
	from   Source
	to     Sink
	limits Limits
	sum    hash.Hash
	// chunks holds two buffers for file content, so that one can be filled while the other is being hashed.
	chunks [2][chunkBytes]byte
	result task.Outputs
	// entriesRead counts the entries read from the container, including those that were left out.
	entriesRead int
	// reserved counts the bytes that have been reserved in the sink.
	reserved int64
	// inTar is used to check the targets of hard links. It has a key for each file seen so far. The value is true if
	// the file was written to the tar, and false if there was no room for it. The keys are hashes of the file names,
	// which saves memory when there are many long names.
	inTar map[nameHash]bool
	// skipping is true if the latest entry did not fit into the tar. The collector has to read and discard its content
	// to reach the next entry.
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

// add writes the file or directory tree at the requested path to the tar. If the path is a symbolic link, add follows
// the link.
func (c *collector) add(ctx context.Context, requested string) error {
	err := c.addFrom(ctx, requested, requested)
	if !errors.Is(err, errSymlink) {
		return err
	}
	resolved, err := resolve(ctx, c.from, requested)
	if err != nil {
		return err
	}
	return c.addFrom(ctx, resolved, requested)
}

// errSymlink means that a requested output path is a symbolic link, which has to be resolved first.
var errSymlink = errors.New("the path is a symbolic link")

// addFrom copies a file or directory tree from the container to the tar. It reads from the path in resolved, and names
// the copy after the path in requested. The two paths differ if the task has asked for a symbolic link. If the limit on
// the number of tar entries is already exceeded, addFrom only checks that the file or directory exists.
func (c *collector) addFrom(ctx context.Context, resolved, requested string) error {
	content, err := c.from.CopyOut(ctx, resolved)
	if err != nil {
		return err
	}
	defer content.Close() // An error from Close does not affect the data that has been read.
	in := tar.NewReader(content)
	readBefore := c.entriesRead
	for c.entriesRead <= c.limits.Entries {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && c.skipping && errors.Is(context.Cause(ctx), ErrTimeout):
			c.timedOut = true
			if c.entriesRead == readBefore {
				// Time ran out before the first entry of this path was read, so report the whole path as left out.
				// c.skipping is still set from an earlier path, whose last file did not fit into the tar.
				c.leaveOut(requested[1:], 0)
			}
			return nil
		case err != nil:
			return err
		}
		c.skipping = false
		if h.Typeflag == tar.TypeSymlink && path.Clean(h.Name) == path.Base(resolved) {
			return errSymlink
		}
		c.entriesRead++
		if c.entriesRead > c.limits.Entries {
			c.result.Truncated = true
			return nil
		}
		if to, ok := c.to.(ManyEntriesSink); ok && c.entriesRead == task.MaxOutputsEntries+1 {
			if err := to.OnManyEntries(); err != nil {
				return err
			}
		}
		out := rewrite(h, resolved, requested)
		if out != nil && c.hasTarget(out) {
			if err := c.entry(out, in); err != nil {
				return err
			}
		}
		if c.skipping && h.Size > maxSkipBytes {
			return nil
		}
	}
	return nil
}

// rewrite converts a header from the container into a header for the output tar. requested is the path that the task
// has asked for, and resolved is that path after following symbolic links.
//
// rewrite keeps only the basic fields, and renames the entry from resolved to requested. It returns nil if the entry's
// type is not supported, or if the entry or its hard link target lies outside resolved.
func rewrite(h *tar.Header, resolved, requested string) *tar.Header {
	name, ok := rename(h.Name, resolved, requested)
	if !ok {
		return nil
	}
	out := &tar.Header{
		Typeflag: h.Typeflag,
		Name:     name,
		Mode:     h.Mode & permissions,
		Uid:      h.Uid,
		Gid:      h.Gid,
		ModTime:  h.ModTime.Truncate(time.Second),
	}
	switch h.Typeflag {
	case tar.TypeReg:
		out.Size = h.Size
	case tar.TypeDir:
		out.Name += "/"
	case tar.TypeSymlink:
		out.Linkname = retarget(h, resolved, requested)
	case tar.TypeLink:
		out.Linkname, ok = rename(h.Linkname, resolved, requested)
		if !ok {
			return nil
		}
	default:
		return nil
	}
	return out
}

// rename converts an entry's name in the container's tar into its name in the output tar. For example, a task requests
// "/out", a symbolic link that resolves to "/data/v2". The name "v2/a.txt" then becomes "out/a.txt". rename returns
// false for a name outside "v2".
func rename(name, resolved, requested string) (string, bool) {
	name = path.Clean(name)
	rest, ok := strings.CutPrefix(name, path.Base(resolved))
	if !ok || rest != "" && rest[0] != '/' {
		return "", false
	}
	return requested[1:] + rest, true
}

// hasTarget returns false for a hard link whose target has not been written to the tar. The target can't come later,
// because a tar always lists a file before the hard links to it.
func (c *collector) hasTarget(h *tar.Header) bool {
	if h.Typeflag != tar.TypeLink {
		return true
	}
	written, seen := c.inTar[hashOf(h.Linkname)]
	if seen && !written {
		c.leaveOut(h.Name, 0)
	}
	return written
}

// leaveOut records in the result that a file did not fit into the tar. The file's name is shortened and made valid
// UTF-8, because the result is stored in the cluster's replicated log.
func (c *collector) leaveOut(name string, size int64) {
	c.result.Truncated = true
	c.result.LeftOutCount++
	if len(c.result.LeftOut) == task.MaxLeftOut {
		return
	}
	name = strings.ToValidUTF8("/"+name, "\uFFFD")
	if cut := len(name) - task.MaxLeftOutPath; cut > 0 {
		// The beginning is cut off, because the end of a path identifies the file best.
		name = "..." + strings.ToValidUTF8(name[cut+len("..."):], "")
	}
	c.result.LeftOut = append(c.result.LeftOut, task.LeftOut{Path: name, Bytes: size})
}

// entry writes one header and its content to the tar. If that would exceed the tar's size limit, it writes nothing, and
// records the omission in c.result.
func (c *collector) entry(h *tar.Header, content io.Reader) error {
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(h); err != nil {
		return err
	}
	padding := -h.Size & (blockBytes - 1)
	entryBytes := int64(header.Len()) + h.Size + padding
	// h.Size is also checked on its own, because the sum above overflows if the size is huge.
	if h.Size > c.limits.Bytes || entryBytes > c.limits.Bytes-c.reserved {
		if h.Typeflag == tar.TypeDir {
			// A directory that does not fit is not reported in c.result.LeftOut, which lists only files. Its files
			// won't fit either, and each of them is reported when the collector reaches it.
			c.result.Truncated = true
			return nil
		}
		c.leaveOut(h.Name, h.Size)
		c.inTar[hashOf(h.Name)] = false
		c.skipping = true
		return nil
	}
	if err := c.reserve(entryBytes); err != nil {
		return err
	}
	if err := c.write(header.Bytes()); err != nil {
		return err
	}
	if err := c.copy(content, h.Size); err != nil {
		return err
	}
	c.result.Entries++
	if h.Typeflag != tar.TypeDir {
		c.inTar[hashOf(h.Name)] = true
	}
	return c.write(make([]byte, padding))
}

// copy copies size bytes from content to the tar, and adds them to the tar's checksum. Hashing is the slowest part, so
// each chunk is hashed in the background while that chunk is written and the next one is read.
func (c *collector) copy(content io.Reader, size int64) error {
	var hashing sync.WaitGroup
	defer hashing.Wait()
	for i := 0; size > 0; i++ {
		chunk := c.chunks[i%2][:min(size, chunkBytes)]
		_, err := io.ReadFull(content, chunk)
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		hashing.Wait()
		hashing.Go(func() { c.sum.Write(chunk) })
		n, err := c.to.Write(chunk)
		c.result.Bytes += int64(n)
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
	c.result.Bytes += int64(n)
	return err
}
