package main

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

// makeWorkdir enters the working directory, and creates it as root if it is missing.
// entered is false if root may not enter it; the program's user may be able to.
func makeWorkdir(dir string) (entered bool, err error) {
	dir = cmp.Or(dir, "/")
	if !filepath.IsAbs(dir) {
		return false, &failure{initwire.BadWorkdir, "working directory " + strconv.Quote(dir) + " is not absolute", nil}
	}
	err = syscall.Chdir(dir)
	if err == syscall.ENOENT {
		// Other users must be able to enter it, whatever the program's umask is.
		before := syscall.Umask(0o022)
		err = makeForRoot(dir)
		syscall.Umask(before)
		if err != nil {
			return false, &failure{initwire.BadWorkdir, "make the working directory", err}
		}
		err = syscall.Chdir(dir)
	}
	switch err {
	case nil:
		return true, nil
	case syscall.EACCES, syscall.EPERM:
		return false, nil
	}
	return false, &failure{initwire.BadWorkdir, "working directory " + strconv.Quote(dir), err}
}

// makeForRoot creates a directory and its missing parents as Docker does for a working directory. They belong to user 0
// and group 0. If the path leads through a link whose target is missing, that target is created.
func makeForRoot(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, syscall.ENOENT) {
		return err
	}
	// The paths are not cleaned, because only the kernel knows where ".." leads after a link.
	path = strings.TrimRight(path, "/")
	parent, _ := filepath.Split(path)
	if target, err := os.Readlink(path); err == nil {
		if !filepath.IsAbs(target) {
			target = parent + target
		}
		return makeForRoot(target)
	}
	if err := makeForRoot(parent); err != nil {
		return err
	}
	if isDirectory(path) { // The path ends in "." or "..".
		return nil
	}
	if err := os.Mkdir(path, 0o755); err != nil {
		return err
	}
	return os.Lchown(path, 0, 0)
}

// maker creates files for the program's user. The process is still root, with the capabilities of
// initwire.OwnCaps, so it can create them in anybody's directory.
type maker struct{ uid, gid int }

// writeFiles writes the start request's files.
func (m maker) writeFiles(files []initwire.File) error {
	for _, f := range files {
		mode := cmp.Or(f.Mode&0o777, 0o644)
		err := m.directory(filepath.Dir(f.Path))
		if err == nil {
			err = m.file(f.Path, mode, time.Time{}, func(fd int) error { return writeAll(fd, f.Content) })
		}
		if err != nil {
			return badFile("write "+strconv.Quote(f.Path), err)
		}
	}
	return nil
}

// missingDirectories creates a directory at each path at which nothing exists.
func (m maker) missingDirectories(paths []string) error {
	for _, path := range paths {
		if syscall.Lstat(path, new(syscall.Stat_t)) == nil {
			continue
		}
		if err := m.directory(path); err != nil {
			return badFile("create the directory "+strconv.Quote(path), err)
		}
	}
	return nil
}

// badFile is the failure to create a file.
func badFile(doing string, err error) error {
	return &failure{initwire.BadFile, doing, err}
}

// isDirectory reports whether path is a directory or a link to one.
func isDirectory(path string) bool {
	var st syscall.Stat_t
	return syscall.Stat(path, &st) == nil && st.Mode&syscall.S_IFMT == syscall.S_IFDIR
}

// directory creates a directory and the ones above it with mode 0755, unless they exist. A link to a
// directory counts as one, because images have links such as /lib. Any other link is replaced.
func (m maker) directory(path string) error {
	if isDirectory(path) {
		return nil
	}
	if err := m.directory(filepath.Dir(path)); err != nil {
		return err
	}
	var st syscall.Stat_t
	if syscall.Lstat(path, &st) == nil && st.Mode&syscall.S_IFMT != syscall.S_IFLNK {
		return syscall.ENOTDIR
	}
	if err := replace(path, func() error { return syscall.Mkdir(path, 0o755) }); err != nil {
		return err
	}
	return m.giveDirectory(path, 0o755, time.Time{})
}

// keepMode stands for the mode that a directory has, with all permissions for its owner.
const keepMode = ^uint32(0)

// giveDirectory gives a directory to the user, with a mode and, unless it is zero, a time.
func (m maker) giveDirectory(path string, mode uint32, changed time.Time) error {
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_DIRECTORY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	var disk syscall.Statfs_t
	if err := syscall.Fstatfs(fd, &disk); err != nil {
		return err
	}
	if disk.Type == unix.PROC_SUPER_MAGIC { // a link has led here, and the kernel shares these modes with the machine
		return syscall.EPERM
	}
	if mode == keepMode {
		var st syscall.Stat_t
		if err := syscall.Fstat(fd, &st); err != nil {
			return err
		}
		mode = st.Mode&0o7777 | 0o700
	}
	return m.give(fd, mode, changed)
}

// give sets the owner and the mode of an open file and, unless it is zero, its time.
func (m maker) give(fd int, mode uint32, changed time.Time) error {
	err := syscall.Fchown(fd, m.uid, m.gid)
	if err == nil {
		err = syscall.Fchmod(fd, mode) // whatever the umask is
	}
	if err != nil || changed.IsZero() {
		return err
	}
	// This is futimens(3), which package unix does not have. Futimes would drop the nanoseconds.
	times := timesOf(changed)
	if _, _, errno := syscall.Syscall6(unix.SYS_UTIMENSAT, uintptr(fd), 0, uintptr(unsafe.Pointer(&times[0])), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// timesOf returns the times of access and of modification for utimensat(2).
func timesOf(t time.Time) []unix.Timespec {
	at := unix.Timespec{Sec: t.Unix(), Nsec: int64(t.Nanosecond())}
	return []unix.Timespec{at, at}
}

// replace calls create, and again after it has removed a file or link that is in the way. Writing
// into that one instead would also change the file that it links to, or its other names.
func replace(path string, create func() error) error {
	err := create()
	if err != syscall.EEXIST {
		return err
	}
	if err := syscall.Unlink(path); err != nil {
		return err
	}
	return create()
}

// file creates or replaces a file, and calls write for its content. It sets the file's mode, and
// its time unless that is zero.
func (m maker) file(path string, mode uint32, changed time.Time, write func(fd int) error) error {
	fd := -1
	err := replace(path, func() (err error) {
		fd, err = syscall.Open(path, syscall.O_WRONLY|syscall.O_CREAT|syscall.O_EXCL|syscall.O_CLOEXEC, mode)
		return err
	})
	if err == syscall.EBUSY {
		fd, err = openMounted(path)
	}
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	if err := write(fd); err != nil {
		return err
	}
	return m.give(fd, mode, changed)
}

// openMounted empties and opens a regular file that can't be replaced because the engine has mounted
// it, such as /etc/hosts.
func openMounted(path string) (int, error) {
	var st syscall.Stat_t
	if syscall.Lstat(path, &st) != nil || st.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return -1, syscall.EBUSY
	}
	return syscall.Open(path, syscall.O_WRONLY|syscall.O_TRUNC|syscall.O_CLOEXEC, 0)
}

func writeAll(fd int, content []byte) error {
	for len(content) > 0 {
		n, err := syscall.Write(fd, content)
		if err != nil && err != syscall.EINTR {
			return err
		}
		content = content[max(n, 0):]
	}
	return nil
}
