package savewriter

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"os"
	"path/filepath"

	"github.com/cespare/xxhash/v2"

	"ecs/agent/runtime/overlaymount"
)

// linksName is the name of the file that lists the hard links in a container's image. The file is kept in the directory
// that describes the container's earlier saves (see History).
const linksName = "links"

// ImageLinks finds the hard links in a container's image, so that a save misses no changed file. For example, if /a and
// /b are hard links to one file, a write to /a can change /b too. But the overlay's upper directory then lists only /a.
// If the container deletes /a after the write, the upper directory has neither name of the changed file.
type ImageLinks struct {
	// Layers lists the directories of the image's layers.
	Layers []string
	// Index is the path of overlayfs's index directory. When the container changes an image file that has several hard
	// links, overlayfs keeps the changed copy there. Index is "" unless the overlay is mounted with index=on.
	Index overlaymount.Index
	// History is the directory in which the list of hard links is cached, so that the layers are searched only once for
	// each container.
	History History
}

// imageLink is one name of a file that has several names in the image.
type imageLink struct {
	Path string
	// Inode is the low 32 bits of the file's inode number in the image's layer. Only these bits can be compared with
	// the inode number that the container sees, because overlayfs may change the high bits.
	Inode uint32
	// Handle is a hash of the file's handle, an ID that the file system assigns (see name_to_handle_at(2)). It is used
	// to look the file up in the overlayfs index, which lists the changed files by their handles.
	Handle uint64
}

// changed looks at the image's files that have several hard links, and returns those that the container has changed. It
// finds them in the overlay's index directory. Each key of the result is the hash of a file handle, as in
// imageLink.Handle.
//
// Each file found counts towards the memory limit for tracking hard links. If that limit is exceeded, the error wraps
// runtime.ErrTooLarge.
func (l ImageLinks) changed(ctx context.Context, memory *links) (map[uint64]bool, error) {
	const entryBytes = 32
	handles := map[uint64]bool{}
	err := l.Index.EachHandle(ctx, func(handle []byte) error {
		handles[xxhash.Sum64(handle)] = true
		return memory.charge(entryBytes)
	})
	return handles, err
}

// each calls the given function for every hard link in the image's layers, and stops if the function returns an error.
// Links that a higher layer hides are included. The function may be called twice for the same link.
func (l ImageLinks) each(ctx context.Context, do func(imageLink) error) error {
	f, err := os.Open(filepath.Join(string(l.History), linksName))
	if err != nil {
		return l.searchAndKeep(ctx, do)
	}
	defer f.Close()
	for list := gob.NewDecoder(f); ctx.Err() == nil; {
		var link imageLink
		if err := list.Decode(&link); err != nil {
			return l.searchAndKeep(ctx, do) // The file is damaged.
		}
		if link.Path == "" {
			return nil
		}
		if err := do(link); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// searchAndKeep searches the image's layers for hard links, and passes each link to the callback. It also caches the
// links in a file in the directory l.History, so that later saves need not search again. A link with an empty path
// marks the end of that file. A failure to write the file is ignored, because a full disk must not prevent a save.
func (l ImageLinks) searchAndKeep(ctx context.Context, do func(imageLink) error) error {
	_ = os.Mkdir(string(l.History), 0o700) // If the directory is still missing, CreateTemp reports the error.
	f, err := os.CreateTemp(string(l.History), "")
	if err != nil {
		return l.search(ctx, do)
	}
	defer os.Remove(f.Name())
	defer f.Close()
	out := bufio.NewWriterSize(f, copyBufferSize)
	list := gob.NewEncoder(out)
	size := 0
	err = l.search(ctx, func(link imageLink) error {
		size += len(link.Path)
		if size <= maxLinkMemory {
			_ = list.Encode(link) // Flush reports a failed write.
		}
		return do(link)
	})
	unwritten := errors.Join(list.Encode(imageLink{}), out.Flush(), f.Close())
	if err == nil && unwritten == nil && size <= maxLinkMemory {
		_ = os.Rename(f.Name(), filepath.Join(string(l.History), linksName))
	}
	return err
}

func (l ImageLinks) search(ctx context.Context, do func(imageLink) error) error {
	for _, layer := range l.Layers {
		err := overlaymount.EachLink(ctx, layer, func(link *overlaymount.Link) error {
			return do(imageLink{Path: link.Path, Inode: uint32(link.Stat.Ino), Handle: xxhash.Sum64(link.Handle())})
		})
		if err != nil {
			return err
		}
	}
	return nil
}
