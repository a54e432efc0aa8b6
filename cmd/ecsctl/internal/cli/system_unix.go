//go:build unix

package cli

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	errBrokenPipe = syscall.EPIPE
	errRefused    = syscall.ECONNREFUSED
)

// ownerToKeep returns the owner of a file if that is another user, and this process runs as root.
func ownerToKeep(path string) (uid, gid int, ok bool) {
	var info unix.Stat_t
	if os.Geteuid() != 0 || unix.Stat(path, &info) != nil {
		return 0, 0, false
	}
	return int(info.Uid), int(info.Gid), info.Uid != 0
}

// dieOf ends the process by a signal. It returns only if that fails.
func dieOf(s syscall.Signal) {
	signal.Reset(s)
	if s != syscall.SIGPIPE {
		if syscall.Kill(os.Getpid(), s) == nil {
			time.Sleep(time.Second) // another thread may get the signal
		}
		return
	}
	// The Go runtime dies of SIGPIPE only in a write to stdout or stderr.
	r, w, err := os.Pipe()
	if err == nil && r.Close() == nil && unix.Dup2(int(w.Fd()), syscall.Stdout) == nil {
		_, _ = os.Stdout.WriteString("\n")
	}
}
