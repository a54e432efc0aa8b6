package fence

import (
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// maxSocketName is the maximum length of a path in a socket's address, with a small
// reserve.
const maxSocketName = 100

// socketName returns a name with which a socket at path can be created or connected,
// until done is called: the path itself, or a shorter one through the open directory if
// the path is too long for a socket's address.
func socketName(path string) (name string, done func(), err error) {
	if len(path) < maxSocketName {
		return path, func() {}, nil
	}
	dir, err := unix.Open(filepath.Dir(path), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", nil, fmt.Errorf("open %s: %w", filepath.Dir(path), err)
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir, filepath.Base(path)), func() { unix.Close(dir) }, nil
}
