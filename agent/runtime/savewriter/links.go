package savewriter

import (
	"fmt"

	"ecs/agent/runtime"
)

const (
	// maxLinkMemory limits the memory for tracking hard links, in bytes. It is enough for about half a million files.
	maxLinkMemory = 128 << 20
	// mapEntry is the approximate memory overhead of one entry in links.open, in bytes. It excludes the file's path.
	mapEntry = 100
)

// links remembers each file that has several names (hard links) until all its names have been seen.
type links struct {
	open   map[inode]linkedFile
	memory int
}

type inode struct{ device, number uint64 }

type linkedFile struct {
	first  string
	unseen uint64
}

// note records one name of a file. It returns the path under which the file was first seen, or "" if the file has not
// been seen before.
func (l *links) note(e *entry) (first string, err error) {
	if !e.isFile() || e.stat.Nlink < 2 {
		return "", nil
	}
	f, known := l.open[e.inode()]
	switch {
	case !known:
		if l.open == nil {
			l.open = map[inode]linkedFile{}
		}
		l.open[e.inode()] = linkedFile{e.path, uint64(e.stat.Nlink) - 1}
		return "", l.charge(len(e.path) + mapEntry)
	case f.unseen > 1:
		l.open[e.inode()] = linkedFile{f.first, f.unseen - 1}
	default:
		delete(l.open, e.inode())
		l.memory -= len(f.first) + mapEntry
	}
	return f.first, nil
}

// incomplete returns the imageLink.Inode of each recorded file that has hard links that have not been recorded yet.
func (l *links) incomplete() map[uint32]bool {
	inodes := make(map[uint32]bool, len(l.open))
	for inode := range l.open {
		inodes[uint32(inode.number)] = true
	}
	return inodes
}

// lacksNames reports whether e is a file with several hard links, of which only some have been recorded so far.
func (l *links) lacksNames(e *entry) bool { return e.isFile() && l.open[e.inode()].unseen > 0 }

func (l *links) charge(bytes int) error {
	l.memory += bytes
	if l.memory > maxLinkMemory {
		return fmt.Errorf(
			"%w: too many of them have several hard links: delete some, such as the cache of a package manager",
			runtime.ErrTooLarge)
	}
	return nil
}
