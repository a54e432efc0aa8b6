//go:build unix

package extract

import (
	"os"
	"path"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// setTime sets the times of a file, a directory or a symbolic link itself. Package os cannot do that for a link, and
// overflows for dates after 2262.
func setTime(root *os.Root, name string, t time.Time) error {
	if runtime.GOOS != "linux" { // Linux itself chooses the nearest date that the file system can store
		t = nearestInNanoseconds(t)
	}
	at, err := unix.TimeToTimespec(t)
	if err != nil {
		return err
	}
	parent, err := root.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close()
	return unix.UtimesNanoAt(int(parent.Fd()), path.Base(name), []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
}
