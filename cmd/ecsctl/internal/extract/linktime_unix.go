//go:build unix

package extract

import (
	"time"

	"golang.org/x/sys/unix"
)

// setLinkTime sets the times of a symbolic link itself, which package os can't do.
func setLinkTime(name string, t time.Time) error {
	at, err := unix.TimeToTimespec(t)
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, name, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
}
