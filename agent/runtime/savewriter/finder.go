package savewriter

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// split is like path.Dir and path.Base for a clean, relative path, but much faster.
func split(path string) (dir, name string) {
	if dir, name, found := strings.CutLast(path, "/"); found {
		return dir, name
	}
	return ".", path
}

// join returns dir + "/" + name, or just the name if dir is ".".
func join(dir, name string) string {
	if dir == "." {
		return name
	}
	return dir + "/" + name
}

// finder opens files by their paths without following any symbolic link. A finder must be closed.
type finder struct {
	root *os.File
	// dirPath is the path of dir, relative to root.
	dirPath string
	// dir is the directory that contains the most recently opened file, or nil. It stays open because the next file is
	// often in the same directory.
	dir *os.File
}

// with opens the file at path and passes it to the callback use. The entry is valid only until the callback returns.
func (f *finder) with(path string, use func(*entry) error) error {
	e := &entry{path: path}
	dir, name := split(path)
	err := f.enter(dir)
	if err == nil {
		e.handle, err = unix.Openat(int(f.dir.Fd()), name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	}
	if err == nil {
		defer unix.Close(e.handle)
		err = unix.Fstat(e.handle, &e.stat)
	}
	if err != nil {
		return unreadable(path, err)
	}
	return use(e)
}

func (f *finder) enter(dir string) error {
	if f.dir != nil && f.dirPath == dir {
		return nil
	}
	parent := f.root
	for name := range strings.SplitSeq(dir, "/") {
		next, err := openDir(int(parent.Fd()), name)
		f.close()
		if err != nil {
			return err
		}
		f.dir = next
		f.dirPath = dir
		parent = next
	}
	return nil
}

func (f *finder) close() {
	if f.dir != nil {
		f.dir.Close()
		f.dir = nil
	}
}
