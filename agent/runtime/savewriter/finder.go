package savewriter

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// split is like path.Dir and path.Base for a clean, relative path, but much faster.
func split(path string) (dir, name string) {
	if slash := strings.LastIndexByte(path, '/'); slash >= 0 {
		return path[:slash], path[slash+1:]
	}
	return ".", path
}

// join undoes split.
func join(dir, name string) string {
	if dir == "." {
		return name
	}
	return dir + "/" + name
}

// finder opens files by their paths without following any symbolic link. A finder must be closed.
type finder struct {
	root *os.File
	at   string   // at is the path of dir.
	dir  *os.File // dir is the directory of the previous file, kept open for the next lookup. It may be nil.
}

// with opens the entry at path and passes it to use. The entry is valid only during that call.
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
	if f.dir != nil && f.at == dir {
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
		f.at = dir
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
