package savewriter

import (
	"fmt"

	"ecs/agent/runtime"
)

const (
	// maxLinkMemory limits the bytes that are kept about hard links. It is enough for about half a million files.
	maxLinkMemory = 128 << 20
	// mapEntry is about what an entry of a map needs in addition to its text.
	mapEntry = 100
)

// links remembers each regular file with several names until all of them were seen.
type links struct {
	open   map[inode]linkedFile
	memory int
}

type inode struct{ device, number uint64 }

type linkedFile struct {
	first  string
	unseen uint64
}

// note returns the first path of the entry's file, or "" if this is the first.
func (l *links) note(e *entry) (first string, err error) {
	if !e.isRegular() || e.stat.Nlink < 2 {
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

// incomplete reports whether any file has names that were not seen.
func (l *links) incomplete() bool { return len(l.open) > 0 }

// lacksNames reports whether the entry is such a file.
func (l *links) lacksNames(e *entry) bool { return e.isRegular() && l.open[e.inode()].unseen > 0 }

func (l *links) charge(bytes int) error {
	if l.memory += bytes; l.memory > maxLinkMemory {
		return fmt.Errorf("%w: too many of them have several hard links: delete some, such as the cache of a package manager", runtime.ErrTooLarge)
	}
	return nil
}
