//go:build !unix

package extract

import (
	"io/fs"
	"os"
	"time"
)

// setTime sets the times of a file or a directory. A symbolic link keeps its time, because this system has no call
// for it.
func setTime(root *os.Root, name string, t time.Time) error {
	there, err := root.Lstat(name)
	if err != nil || there.Mode().Type() == fs.ModeSymlink {
		return err
	}
	t = nearestInNanoseconds(t)
	return root.Chtimes(name, t, t)
}
