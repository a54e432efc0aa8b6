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

// linksName is the name of the file in a History that lists the hard links of the container's image.
const linksName = "links"

// ImageLinks finds the files that have several names (hard links) in a container's image. A save needs all these names,
// because a write through one name can change the file under the other names too. The overlay's upper directory does
// not list the other names, and it lists none at all if the container has since deleted the name that it wrote to.
type ImageLinks struct {
	// Layers lists the directories of the image's layers.
	Layers []string
	// Index is the directory in which overlayfs keeps the changed copies of files with several names. It is empty
	// unless the overlay is mounted with index=on.
	Index overlaymount.Index
	// History keeps the list of the links, so that the layers are searched only once for each container.
	History History
}

// imageLink is one name of a file that has several names in the image.
type imageLink struct {
	Path string
	// Inode holds the low bits of the file's inode number. An overlay may change the high bits.
	Inode uint32
	// Handle is a hash of the file handle by which the file system identifies the file (see name_to_handle_at(2)).
	Handle uint64
}

// changed returns the image's files with several names that the container has changed, according to l.Index. The keys
// of the result are values of imageLink.Handle. The result's size counts towards the memory limit for hard links, and
// is charged to the parameter memory.
func (l ImageLinks) changed(ctx context.Context, memory *links) (map[uint64]bool, error) {
	const entryBytes = 32
	handles := map[uint64]bool{}
	err := l.Index.EachHandle(ctx, func(handle []byte) error {
		handles[xxhash.Sum64(handle)] = true
		return memory.charge(entryBytes)
	})
	return handles, err
}

// each passes every hard link in the image's layers to the callback do, until the callback fails. It also passes links
// that a higher layer hides. A link may be passed twice.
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

// searchAndKeep is like search, but also caches the links in a file in l.History. A link with an empty path marks the
// end of the file. A failure to write the file is ignored, because a full disk must not prevent a save.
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
