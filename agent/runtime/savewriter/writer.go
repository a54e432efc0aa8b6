// Package savewriter writes the files of a container as an image layer, in the format of the OCI image specification.
//
// The container's files are untrusted. The package follows no symbolic link. It opens only directories and regular
// files, even if a file is replaced during the save.
//
// The overlay's upper directory tells the package which files have changed. The files themselves are read through the
// mounted overlay, where the kernel resolves renamed directories and metadata-only changes (metacopy). The holes of a
// sparse file are neither read nor stored (see package sparse).
//
// # The steps of a save
//
// A save stores a sandbox's files as an image. It adds the changes since the previous save as a new layer, on top of
// the layers from earlier saves (the saved layers). A periodic save is one that happens automatically, at regular
// intervals. A save captures the files as they were at one moment:
//
//  1. The agent looks for changed files. For each file that the sandbox has written, it compares the inode and
//     ctime with an index of the saved layers. The index is on the agent's disk, and losing it only makes the
//     save larger. If nothing differs, a periodic save ends here.
//  2. The agent freezes (pauses) the sandbox briefly, so that writes in progress finish and the agent can list
//     the sandbox's memory mappings. While the sandbox runs again, the agent copies the changed files to a
//     temporary file (the spool).
//  3. The agent looks for changes again. If no file has changed since step 1, the copies show the files as
//     they were at the brief freeze. Otherwise the agent freezes the sandbox, looks for changes a last time,
//     and copies the changed files that have no up-to-date copy.
//  4. The agent sends the up-to-date copies to a control node. The control node stores them, and records the
//     image in the cluster's replicated log.
//
// A file can change and keep its ctime in two cases: the ctime is from the current clock tick, or a process has a
// writable memory mapping of the file. The agent copies or hashes such files while the sandbox is frozen.
//
// Files are stored whole, so a large file that keeps changing prolongs every freeze. If the disk has no space for the
// copies, the sandbox stays frozen until the layer is sent. If more than about half a million files have changed, the
// agent keeps no index. Each save then copies all changed files during the freeze.
//
// Once there are eight or more saved layers (mergeThreshold), the agent merges the top ones. It also merges when old
// versions of files make the saved layers 1.5 times as large as the files that are still needed. A merge is postponed
// while it would exceed the owner's quota.
//
// A periodic save skips all these steps if no process of the sandbox has run since the files were last found unchanged
// (agent/runtime/container/rest.go).
package savewriter

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"ecs/agent/runtime"
	"ecs/internal/tarfile/sparse"
	"ecs/proto/api"
)

const (
	// Each file, even an empty one, counts as at least minEntrySize bytes towards an image's size limit.
	minEntrySize = 4 << 10
	// copyBufferSize is the size in bytes of the buffers through which files are copied.
	copyBufferSize = 256 << 10
)

// Source describes the files from which a layer is written. The paths in Volumes and Omit must be clean and relative to
// Root.
type Source struct {
	Root *os.File
	// Upper is the directory in which the overlay mounted at Root stores the container's changes. If Upper is nil, the
	// layer contains all files below Root.
	Upper *os.File
	// Links finds the hard links in the container's image, which forms the overlay's lower layers.
	Links ImageLinks
	// Unpacked optionally lists the directories of unpacked image layers, top layer first. If it is set, Write merges
	// these layers into one and does not read Root. The merged layer must work as a replacement for the original
	// layers, so it keeps their whiteouts (markers of deleted files), device files and ACLs.
	//
	// Below lists the directories of the image's lower layers, which lie under the layers being merged. It is required
	// if Unpacked has several entries. Write looks in Below to find out, for example, whether a whiteout still hides a
	// file.
	Unpacked, Below []string
	// UserXattr is true if the overlay has the mount option userxattr.
	UserXattr bool
	// Volumes are directories that are mounted below Root. They replace what the image has at their paths.
	Volumes []string
	// Omit lists the files and directory trees to leave out of the layer. Sockets are always left out. Device files are
	// left out too, unless the layer is made from Unpacked.
	Omit       []string
	UIDs, GIDs IDMap
	// OnDisk is an optional counter. Write adds to it the disk space that the layer will take once it is unpacked.
	OnDisk *runtime.LayerSize
	// Writers describes the container's memory mappings and asynchronous I/O, which can change a file without updating
	// its ctime. The methods of Container use this field, but the function Write ignores it.
	Writers Writers
}

// Close closes s.Root and s.Upper. Either may be nil.
func (s *Source) Close() {
	s.Root.Close()
	s.Upper.Close()
}

// withoutAUFS returns a Source that omits the metadata of the AUFS storage driver. Old images have this metadata in
// their root directory, under names that start with ".wh.". A layer can't store such a name, because that prefix marks
// a deleted file.
//
// Each name is omitted in two forms, because unpacking an old image can create both. For example:
//   - The tar entry ".wh..wh.plnk" is read as a deletion, and creates a whiteout named ".wh.plnk".
//   - The tar entry ".wh..wh.plnk/12.34" creates its parent directory, ".wh..wh.plnk".
func (s Source) withoutAUFS() Source {
	s.Omit = slices.Concat(s.Omit,
		[]string{".wh..wh.aufs", ".wh..wh.orph", ".wh..wh.plnk", ".wh.aufs", ".wh.orph", ".wh.plnk"})
	return s
}

// Write writes the files that the Source describes as an image layer, in tar format. The files must not change during
// the call. If a file's name or size is not allowed in an image, the error wraps runtime.ErrCannotSave or
// runtime.ErrTooLarge. Unless from.Unpacked is set, Write checks all names and sizes before it writes anything.
func Write(ctx context.Context, to io.Writer, from Source) error {
	a := archive{from: from, out: sparse.NewWriter(to), opener: newOpener(from, true),
		buffer: make([]byte, copyBufferSize), hardLinkTarget: new(links).add}
	defer a.opener.close()
	add := func(e *entry) error { return a.add(ctx, e) }
	var err error
	if from.Unpacked != nil {
		err = unpackedWalker{&from, add}.walkDir(ctx, ".", from.Unpacked, from.Below)
	} else {
		w := newWalker(from.withoutAUFS())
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

// layerSize is the size of a layer in bytes, for comparison with api.MaxImageBytes. Each entry counts as at least
// minEntrySize bytes.
type layerSize int64

// add counts the entry e, whose content is length bytes long, towards the layer's size. A sparse file counts only with
// the disk space that it occupies, not with its holes.
func (t *layerSize) add(e *entry, length int64) error {
	return t.addBytes(e, min(length, e.dataBytes()))
}

func (t *layerSize) addBytes(e *entry, bytes int64) error {
	bytes = max(bytes, minEntrySize)
	if bytes > api.MaxImageBytes-int64(*t) {
		return fmt.Errorf("%w: they passed the limit of %s at %s. Each file counts with at least %s: delete some",
			runtime.ErrTooLarge, api.Size(api.MaxImageBytes), quoted(e.path), api.Size(minEntrySize))
	}
	*t += layerSize(bytes)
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

// overlayXattrPrefix returns the prefix of the extended attributes in which overlayfs keeps its own metadata.
func (s *Source) overlayXattrPrefix() string {
	if s.UserXattr {
		return "user.overlay."
	}
	return "trusted.overlay."
}
