// Package savewriter writes the files of a container as a layer of an image, in the format of the OCI image specification.
//
// The files are hostile. The package follows no link, and opens only directories and regular files, even if they are
// replaced meanwhile. It takes only names from an overlay's upper directory, and everything else from the merged
// root, where the kernel has resolved renamed directories and files whose content stayed in the image (metacopy).
//
// # The steps of a save
//
// A save has the files of one moment:
//
//  1. The agent compares the inode and ctime of each file that the sandbox has written with an index of the saved
//     layers. It keeps that index on its disk, and a lost index only makes the save larger. If nothing differs, a
//     periodic save ends here.
//  2. It copies the differing files to a temporary file while the sandbox runs.
//  3. It compares again. If nothing has changed, an instant of freeze before the copy was enough. Otherwise it freezes
//     the sandbox while it compares once more and copies the rest.
//  4. It sends the copies that match the last comparison. The control node stores them, and records the image in the
//     log.
//
// A ctime proves nothing if it is from the current clock tick, or if a process has a writable mapping of the file. The
// agent copies or hashes such files during the freeze. Files are stored whole, so a large file that keeps changing
// prolongs every freeze. If the disk has no room for the copies, the sandbox stays frozen until the layer is sent.
// Above about half a million changed files there is no index, and each save copies all of them during the freeze.
//
// The agent merges its upper layers when there are eight or more, or when replaced files make the layers half as large
// again as the sandbox's files. A merge waits while the owner's quota has no room for it. If no process of a sandbox
// has run, the agent does not even compare its files (agent/runtime/container/rest.go).
package savewriter

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"os"

	"ecs/agent/runtime"
	"ecs/proto/api"
)

const (
	// leastSize is what each entry counts for api.MaxImageBytes.
	leastSize = 4 << 10
	// copyAtOnce is the size of buffers in bytes.
	copyAtOnce = 256 << 10
)

// Source describes the files of a layer. Its paths are relative to Root and clean.
type Source struct {
	Root *os.File
	// Upper is the upper directory of the overlay at Root. If it is nil, the layer has all files.
	Upper *os.File
	// Unpacked replaces Root by lower directories of an overlay, the top one first. The layer then gets their marks of
	// deletions, their devices and their ACLs too, so that it can stand for them. If there are several, Below must have the
	// directories below them.
	Unpacked, Below []string
	// UserXattr says whether that overlay has the option userxattr.
	UserXattr bool
	// Volumes are directories that are mounted below Root. They replace what the image has at their paths.
	Volumes []string
	// Omit are left out, with all that is below them. So are sockets and a container's devices.
	Omit       []string
	UIDs, GIDs IDMap
	// OnDisk, unless it is nil, is raised by the tarfile.Footprint of what is written.
	OnDisk *int64
	// Writers is needed only by Container.
	Writers Writers
}

// Close closes Root and Upper, which may be nil.
func (s *Source) Close() {
	s.Root.Close()
	s.Upper.Close()
}

// Write writes the layer as a tar. The files must not change meanwhile. If their names or sizes do not fit an image,
// the error wraps runtime.ErrCannotSave or runtime.ErrTooLarge, and nothing of Root has been written.
func Write(ctx context.Context, to io.Writer, from Source) error {
	a := archive{from: from, out: tar.NewWriter(to), buffer: make([]byte, copyAtOnce), firstName: new(links).note}
	add := func(e *entry) error { return a.add(ctx, e) }
	var err error
	if w := newWalker(from); from.Unpacked != nil {
		err = unpackedWalker{&from, add}.content(ctx, ".", from.Unpacked, from.Below)
	} else if _, err = survey(ctx, w, func(*entry) error { return nil }); err == nil {
		err = w.walk(ctx, from.Upper, add)
	}
	if err != nil {
		return err
	}
	return a.out.Close()
}

// survey checks the limits without reading any content. It also has the walker include every name of the files
// that it visits, because a hard link cannot lead into another layer. If it reports that it has included any, visit has not seen those.
func survey(ctx context.Context, w *walker, visit func(*entry) error) (included bool, err error) {
	var size total
	var linked links
	err = w.walk(ctx, w.from.Upper, func(e *entry) error {
		first, err := linked.note(e)
		if err == nil {
			err = visit(e)
		}
		if err != nil {
			return err
		}
		if e.isRegular() && first == "" {
			return size.add(e, e.stat.Size)
		}
		return size.add(e, 0)
	})
	if err != nil || w.from.Upper == nil || !linked.incomplete() {
		return false, err
	}
	// This is rare: a renamed directory of the image has a file with another name outside of it.
	return true, w.walk(ctx, nil, func(e *entry) error {
		if !linked.lacksNames(e) {
			return nil
		}
		return linked.charge(w.include(e.path))
	})
}

// total is the size of a layer as api.MaxImageBytes counts it.
type total int64

func (t *total) add(e *entry, bytes int64) error {
	if bytes = max(bytes, leastSize); bytes > api.MaxImageBytes-int64(*t) {
		return fmt.Errorf("%w: they passed the limit of %s at %s. Each file counts with at least %s, and a sparse one with its full length: delete some",
			runtime.ErrTooLarge, api.Size(api.MaxImageBytes), quoted(e.path), api.Size(leastSize))
	}
	*t += total(bytes)
	return nil
}

// quoted returns a path for a message.
func quoted(path string) string {
	const shown = 200
	if len(path) > shown {
		path = path[:shown/2] + "..." + path[len(path)-shown/2:]
	}
	return fmt.Sprintf("%q", "/"+path)
}

func unreadable(path string, err error) error {
	return fmt.Errorf("%w: %s cannot be read: %w", runtime.ErrCannotSave, quoted(path), err)
}

// markPrefix begins the names of the attributes in which overlayfs keeps its marks.
func (s *Source) markPrefix() string {
	if s.UserXattr {
		return "user.overlay."
	}
	return "trusted.overlay."
}
