package savewriter

import (
	"fmt"

	"ecs/agent/runtime"
)

const (
	// maxLinkMemory limits the memory for tracking hard links, in bytes. It is enough for about half a million files.
	maxLinkMemory = 128 << 20
	// mapEntryBytes is the approximate memory that one map entry for a file takes, without the file's path.
	mapEntryBytes = 100
)

// links tracks the files with several hard links during a walk. It forgets a file once the walk has seen all its links.
type links struct {
	incomplete map[inode]linkedFile
	memory     int
}

type inode struct{ device, number uint64 }

type linkedFile struct {
	firstPath   string
	unseenLinks uint64
}

// add records e as one of the hard links to its file. If an earlier call has recorded another link to the same file,
// add returns the path of the first such link. Otherwise it returns "".
func (l *links) add(e *entry) (firstPath string, err error) {
	if !e.isFile() || e.stat.Nlink < 2 {
		return "", nil
	}
	f, known := l.incomplete[e.inode()]
	switch {
	case !known:
		if l.incomplete == nil {
			l.incomplete = map[inode]linkedFile{}
		}
		l.incomplete[e.inode()] = linkedFile{e.path, uint64(e.stat.Nlink) - 1}
		return "", l.charge(len(e.path) + mapEntryBytes)
	case f.unseenLinks > 1:
		l.incomplete[e.inode()] = linkedFile{f.firstPath, f.unseenLinks - 1}
	default:
		delete(l.incomplete, e.inode())
		l.memory -= len(f.firstPath) + mapEntryBytes
	}
	return f.firstPath, nil
}

// incompleteInodes returns the inode numbers of the files for which l has seen some hard links, but not all. It keeps
// only the low 32 bits of each number, so that the numbers can be compared with those in the image's layers. Through an
// overlayfs mount, the same file may show different high bits.
func (l *links) incompleteInodes() map[uint32]bool {
	inodes := make(map[uint32]bool, len(l.incomplete))
	for inode := range l.incomplete {
		inodes[uint32(inode.number)] = true
	}
	return inodes
}

// hasUnseenLinks reports whether l has seen some hard links of the file e, but not all.
func (l *links) hasUnseenLinks(e *entry) bool {
	return e.isFile() && l.incomplete[e.inode()].unseenLinks > 0
}

func (l *links) charge(bytes int) error {
	l.memory += bytes
	if l.memory > maxLinkMemory {
		return fmt.Errorf(
			"%w: too many of them have several hard links: delete some, such as the cache of a package manager",
			runtime.ErrTooLarge)
	}
	return nil
}
