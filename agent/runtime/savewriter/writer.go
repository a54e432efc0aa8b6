// Package savewriter writes the files of a container as an image layer, in the format of the OCI image specification.
//
// The container's files are untrusted. The package follows no symbolic link, and it opens only directories and regular
// files, even if a file is replaced during the save. From an overlay's upper directory it takes only the names. It
// reads everything else from the merged root, where the kernel has resolved renamed directories and files whose content
// stayed in the image (metacopy).
//
// # The steps of a save
//
// A save captures the files as they were at one moment:
//
//  1. The agent compares the inode and ctime of each file that the sandbox has written with an index of the saved
//     layers. The index is on the agent's disk, and losing the index only makes the save larger. If nothing differs, a
//     periodic save ends here.
//  2. The agent freezes the sandbox briefly. It then copies the differing files to a temporary file (the spool) while
//     the sandbox runs.
//  3. The agent compares again. If nothing has changed, the copies show the files as they were at the brief freeze.
//     Otherwise the agent freezes the sandbox while it compares once more and copies the rest.
//  4. The agent sends the copies that match the last comparison. The control node stores them, and records the image in
//     the log.
//
// An unchanged ctime does not prove that a file is unchanged if the ctime is from the current clock tick, or if a
// process has a writable mapping of the file. The agent copies or hashes such files during the freeze. Files are stored
// whole, so a large file that keeps changing prolongs every freeze. If the disk has no space for the copies, the
// sandbox stays frozen until the layer is sent. Above about half a million changed files there is no index, and each
// save copies all changed files during the freeze.
//
// The agent merges the top saved layers when there are eight or more layers (manyLayers), or when replaced files make
// the layers 1.5 times as large as the sandbox's files. A merge is postponed while it would exceed the owner's quota.
// If no process of a sandbox has run, the agent does not even compare the files (agent/runtime/container/rest.go).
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
	// minEntrySize is the minimum number of bytes that an entry counts towards api.MaxImageBytes.
	minEntrySize = 4 << 10
	// copyAtOnce is the size of buffers in bytes.
	copyAtOnce = 256 << 10
)

// Source describes the files of a layer. Its paths are relative to Root and clean.
type Source struct {
	Root *os.File
	// Upper is the upper directory of the overlay at Root. If Upper is nil, the layer contains all files below Root.
	Upper *os.File
	// Unpacked, if set, is read instead of Root. It lists lower directories of an overlay, top layer first. The new
	// layer then includes their whiteouts, devices and ACLs, so that it can replace these directories. If Unpacked has
	// several directories, Below must list the overlay's directories underneath them.
	Unpacked, Below []string
	// UserXattr is true if the overlay has the mount option userxattr.
	UserXattr bool
	// Volumes are directories that are mounted below Root. They replace what the image has at their paths.
	Volumes []string
	// Omit lists paths that are left out of the layer, with everything below them. Sockets and a container's devices
	// are always left out.
	Omit       []string
	UIDs, GIDs IDMap
	// OnDisk, if not nil, points to a counter to which the tarfile.Footprint of the written entries is added.
	OnDisk *int64
	// Writers is used only by the methods of Container. The function Write ignores it.
	Writers Writers
}

// Close closes Root and Upper, which may be nil.
func (s *Source) Close() {
	s.Root.Close()
	s.Upper.Close()
}

// Write writes the layer as a tar. The files must not change during the call. If an image cannot hold their names or
// sizes, the error wraps runtime.ErrCannotSave or runtime.ErrTooLarge, and no file of Root has been written.
func Write(ctx context.Context, to io.Writer, from Source) error {
	a := archive{from: from, out: tar.NewWriter(to), buffer: make([]byte, copyAtOnce), firstName: new(links).note}
	add := func(e *entry) error { return a.add(ctx, e) }
	var err error
	if from.Unpacked != nil {
		err = unpackedWalker{&from, add}.content(ctx, ".", from.Unpacked, from.Below)
	} else {
		w := newWalker(from)
		_, err = scan(ctx, w, func(*entry) error { return nil })
		if err == nil {
			err = w.walk(ctx, from.Upper, add)
		}
	}
	if err != nil {
		return err
	}
	return a.out.Close()
}

// scan calls visit for each entry of the layer, and checks the limits without reading any file's content.
//
// A hard link cannot point into another layer, so the layer needs every name of each visited file. If some names are
// missing, scan makes the walker include them in later walks and returns true. visit has not seen the added names.
func scan(ctx context.Context, w *walker, visit func(*entry) error) (included bool, err error) {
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
	// This case is rare: a file in a renamed directory of the image has another hard link outside that directory.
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
	bytes = max(bytes, minEntrySize)
	if bytes > api.MaxImageBytes-int64(*t) {
		return fmt.Errorf("%w: they passed the limit of %s at %s. "+
			"Each file counts with at least %s, and a sparse one with its full length: delete some",
			runtime.ErrTooLarge, api.Size(api.MaxImageBytes), quoted(e.path), api.Size(minEntrySize))
	}
	*t += total(bytes)
	return nil
}

// quoted formats a path for an error message. It cuts out the middle of a long path.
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

// markPrefix returns the prefix of the extended attributes in which overlayfs keeps its own metadata.
func (s *Source) markPrefix() string {
	if s.UserXattr {
		return "user.overlay."
	}
	return "trusted.overlay."
}
