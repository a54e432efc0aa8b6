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
	// mostMappings limits the shared mappings that are looked at.
	mostMappings = 100_000
	// asyncLag is how long an asynchronous write is assumed to take at most. Freezing its process does not wait for it.
	asyncLag = 10 * time.Second
)

// Writers says how processes can change files without changing their ctime.
type Writers struct {
	// Mapped has the inode numbers of the files with shared mappings that can write. Only the first write to a clean page sets ctime.
	Mapped map[uint64]bool
	// Unknown means that any file may be among them.
	Unknown bool
	// Lag is how long after its ctime a file can still change.
	Lag time.Duration
}

func (w Writers) none() bool { return len(w.Mapped) == 0 && !w.Unknown && w.Lag == 0 }

func (w Writers) mayChange(e *entry) bool {
	return e.isRegular() && (w.Unknown || w.Mapped[e.stat.Ino])
}

// WritersAmong inspects some processes, which needs root. The result is complete only if they are frozen.
func WritersAmong(ctx context.Context, pids []int) Writers {
	w, left := Writers{Mapped: map[uint64]bool{}}, mostMappings
	for _, pid := range pids {
		found, err := w.add(fmt.Sprint("/proc/", pid), &left)
		if !found { // its first thread has ended, and others may go on
			threads, _ := os.ReadDir(fmt.Sprint("/proc/", pid, "/task"))
			for ; len(threads) > 0 && !found && isHarmless(err); threads = threads[1:] {
				found, err = w.add("/proc/"+threads[0].Name(), &left)
			}
		}
		if !isHarmless(err) || ctx.Err() != nil {
			return Writers{Unknown: true}
		}
	}
	return w
}

// isHarmless reports whether an error is nil, or only says that a process or a mapping is gone.
func isHarmless(err error) bool {
	return err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
}

// add reports whether the thread with that directory has any memory.
func (w *Writers) add(dir string, left *int) (found bool, err error) {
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
		if *left--; *left < 0 {
			return true, errors.New("there are too many mappings")
		}
		if bytes.Contains(lines.Bytes(), []byte("[aio]")) || bytes.Contains(lines.Bytes(), []byte("[io_uring]")) {
			w.Lag = asyncLag
		}
		// The mode of the link tells how the file was opened. The mapping's own permissions can change at any time.
		var link, file unix.Stat_t
		if err = unix.Lstat(dir+"/map_files/"+name, &link); err == nil && link.Mode&unix.S_IWUSR != 0 {
			err = unix.Stat(dir+"/map_files/"+name, &file)
			w.Mapped[file.Ino] = true
		}
		if !isHarmless(err) {
			return true, err
		}
	}
	return found, lines.Err()
}

// memoryDevice is how /proc/PID/maps names the device of shared memory that is no file, or "" if that is unknown.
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

// isSharedMemory reports whether a line of /proc/PID/maps is about such memory. gVisor has thousands of these mappings, and
// looking each one up would prolong the freeze.
func isSharedMemory(line []byte) bool {
	const device = 3
	fields := bytes.Fields(line)
	return len(fields) > device && string(fields[device]) == memoryDevice()
}

// sharedMapping parses a line of /proc/PID/maps, and returns the name of a shared mapping in /proc/PID/map_files.
func sharedMapping(line []byte) (name string, shared bool) {
	addresses, rest, _ := bytes.Cut(line, []byte(" "))
	if len(rest) < len("rwxs") || rest[3] != 's' {
		return "", false
	}
	var start, end uint64
	_, err := fmt.Sscanf(string(addresses), "%x-%x", &start, &end)
	return fmt.Sprintf("%x-%x", start, end), err == nil // without leading zeros
}
