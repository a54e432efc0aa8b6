package fence

import (
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// maxSocketName is the maximum length of the path in a socket's address, minus a small safety margin.
const maxSocketName = 100

// socketName returns a name for listening on or connecting to the socket at path. The name is valid until done is
// called. Normally the name is the path itself. If the path is too long for a socket's address, socketName opens the
// socket's directory and returns a shorter name under /proc/self/fd.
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
