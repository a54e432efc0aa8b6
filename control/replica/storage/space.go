package storage

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// MinFree is how many bytes must be free on the disk when a control node starts: a file of the
// log, and as much again for a snapshot.
const MinFree = 128 << 20

// FreeSpace returns how many bytes a user other than root may still write to the disk of path.
func FreeSpace(path string) (uint64, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(path, &stat); err != nil {
		return 0, fmt.Errorf("read the free space in %s: %w", path, err)
	}
	return stat.Bavail * uint64(stat.Bsize), nil
}

// CheckSpace returns an error if less than MinFree bytes are free.
func (d *Dir) CheckSpace() error {
	free, err := FreeSpace(d.path)
	if err == nil && free < MinFree {
		err = fmt.Errorf("%s has %d MiB free, but at least %d MiB are needed (runbook: A disk is full)", d.path, free>>20, MinFree>>20)
	}
	return err
}
