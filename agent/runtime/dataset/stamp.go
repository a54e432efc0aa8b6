package dataset

import (
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"
)

// stamp identifies a directory, and changes when an entry is added to it or removed.
type stamp struct {
	device, inode uint64
	changed       int64 // changed is the ctime in nanoseconds.
}

func stampOf(info fs.FileInfo) stamp {
	s := info.Sys().(*syscall.Stat_t)
	return stamp{device: s.Dev, inode: s.Ino, changed: s.Ctim.Nano()}
}

// cachedStamp returns the stamp of the directory at a path within microseconds. It asks only the kernel's caches, so it
// cannot hang, and fails if they do not have the answer.
func cachedStamp(path string) (stamp, error) {
	const resolveCached = 0x20 // This is RESOLVE_CACHED of openat2(2).
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: resolveCached}
	fd, err := unix.Openat2(unix.AT_FDCWD, path, &how)
	if err != nil {
		return stamp{}, err
	}
	defer unix.Close(fd)
	var s unix.Statx_t
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_INO|unix.STATX_CTIME, &s)
	changed := s.Ctime.Sec*1e9 + int64(s.Ctime.Nsec)
	return stamp{device: unix.Mkdev(s.Dev_major, s.Dev_minor), inode: s.Ino, changed: changed}, err
}
