package savewriter

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxMappings limits how many shared memory mappings WritersAmong inspects.
	maxMappings = 100_000
	// asyncLag is the longest time that an asynchronous write (AIO or io_uring) is assumed to take. Such a write can
	// continue after its process has been frozen.
	asyncLag = 10 * time.Second
)

// Writers describes the ways in which a container can change a file without updating its ctime: writes through memory
// mappings, and asynchronous I/O. These matter because changed files are detected by their ctime.
type Writers struct {
	// Mapped holds the inode numbers of the files that a process can write through a shared memory mapping. Linux
	// updates ctime for the first write to a mapped page, but not again until the page has been flushed to the disk.
	Mapped map[uint64]bool
	// Unknown is true if the memory mappings could not be inspected. Every file must then be treated as mapped.
	Unknown bool
	// Lag is how long an asynchronous write may go on changing a file after it has set the file's ctime. Lag is 0 if no
	// process uses asynchronous I/O.
	Lag time.Duration
}

func (w Writers) none() bool { return len(w.Mapped) == 0 && !w.Unknown && w.Lag == 0 }

func (w Writers) mayChange(e *entry) bool {
	return e.isRegular() && (w.Unknown || w.Mapped[e.stat.Ino])
}

// WritersAmong finds the files that the given processes can write through memory mappings. It needs root. The result is
// complete only if the processes are frozen.
func WritersAmong(ctx context.Context, pids []int) Writers {
	w, remaining := Writers{Mapped: map[uint64]bool{}}, maxMappings
	for _, pid := range pids {
		found, err := w.addMappings(fmt.Sprint("/proc/", pid), &remaining)
		if !found {
			// No mappings are listed, so the process's main thread has exited. Its other threads may still run, so read
			// the mappings from one of them.
			threads, _ := os.ReadDir(fmt.Sprint("/proc/", pid, "/task"))
			for ; len(threads) > 0 && !found && isNilOrGone(err); threads = threads[1:] {
				found, err = w.addMappings("/proc/"+threads[0].Name(), &remaining)
			}
		}
		if !isNilOrGone(err) || ctx.Err() != nil {
			return Writers{Unknown: true}
		}
	}
	return w
}

// isNilOrGone reports whether an error is nil, or only says that a process or a mapping is gone.
func isNilOrGone(err error) bool {
	return err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
}

// addMappings records in w which files a thread can write through shared memory mappings. dir is the thread's directory
// in /proc. The boolean result is true if the thread has any mapping at all, even a private one.
//
// *remaining is how many more shared mappings may be inspected. addMappings counts it down, and fails if the thread has
// more than that.
func (w *Writers) addMappings(dir string, remaining *int) (found bool, err error) {
	f, err := os.Open(dir + "/maps")
	if err != nil {
		return false, err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for ; lines.Scan(); found = true {
		name, shared := sharedMapping(lines.Bytes())
		if !shared || isSharedMemory(lines.Bytes()) {
			continue
		}
		*remaining--
		if *remaining < 0 {
			return true, errors.New("there are too many mappings")
		}
		if bytes.Contains(lines.Bytes(), []byte("[aio]")) || bytes.Contains(lines.Bytes(), []byte("[io_uring]")) {
			w.Lag = asyncLag
		}
		// map_files has a symbolic link for each mapped file. The link's mode tells whether the file was opened for
		// writing. The permissions of the mapping are not used, because the process can make a read-only mapping
		// writable at any time.
		var link, file unix.Stat_t
		err = unix.Lstat(dir+"/map_files/"+name, &link)
		if err == nil && link.Mode&unix.S_IWUSR != 0 {
			err = unix.Stat(dir+"/map_files/"+name, &file)
			w.Mapped[file.Ino] = true
		}
		if !isNilOrGone(err) {
			return true, err
		}
	}
	return found, lines.Err()
}

// memoryDevice returns the device number that /proc/PID/maps shows for anonymous shared memory, or "" if the number is
// unknown.
var memoryDevice = sync.OnceValue(func() string {
	fd, err := unix.MemfdCreate("", unix.MFD_CLOEXEC)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	var s unix.Stat_t
	if unix.Fstat(fd, &s) != nil {
		return ""
	}
	return fmt.Sprintf("%02x:%02x", unix.Major(s.Dev), unix.Minor(s.Dev))
})

// isSharedMemory reports whether a line of /proc/PID/maps describes anonymous shared memory, which belongs to no file.
// Skipping such mappings shortens the freeze of a container in gVisor, which has thousands of them.
func isSharedMemory(line []byte) bool {
	const device = 3
	fields := bytes.Fields(line)
	return len(fields) > device && string(fields[device]) == memoryDevice()
}

// sharedMapping reports whether a line of /proc/PID/maps describes a shared mapping. If so, it also returns the name of
// the mapping's link in /proc/PID/map_files.
func sharedMapping(line []byte) (name string, shared bool) {
	addresses, rest, _ := bytes.Cut(line, []byte(" "))
	if len(rest) < len("rwxs") || rest[3] != 's' {
		return "", false
	}
	var start, end uint64
	_, err := fmt.Sscanf(string(addresses), "%x-%x", &start, &end)
	// The addresses are formatted again, because the names in map_files have no leading zeros.
	return fmt.Sprintf("%x-%x", start, end), err == nil
}
