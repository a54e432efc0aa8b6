package tarfile

import "strings"

// DiskBlock is the number of bytes that each file and directory of an image counts with at least.
const DiskBlock = 4 << 10

// Footprint estimates the space that the entries of a tar need on a disk. The zero value is ready to use.
type Footprint struct{ previous string }

// Add returns the bytes for the next entry, whose name is absolute and clean. They include the directories that the
// entry does not share with the previous one: a tar need not list those, so a single entry can create thousands.
func (f *Footprint) Add(name string, size int64) int64 {
	same := 1
	for same < min(len(f.previous), len(name)) && f.previous[same] == name[same] {
		same++
	}
	f.previous = name + "/"
	blocks := (min(size, 1<<50) + DiskBlock - 1) / DiskBlock
	return DiskBlock * (int64(strings.Count(name[same:], "/")) + max(1, blocks))
}
