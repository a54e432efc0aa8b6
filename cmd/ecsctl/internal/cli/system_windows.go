package cli

import (
	"syscall"

	"golang.org/x/sys/windows"
)

const (
	errBrokenPipe = windows.ERROR_NO_DATA // "the pipe is being closed"
	errRefused    = windows.WSAECONNREFUSED
)

// ownerToKeep finds none, because a new file on Windows inherits the permissions of its directory.
func ownerToKeep(string) (uid, gid int, ok bool) { return 0, 0, false }

// dieOf does nothing, because a process on Windows cannot die of a signal. The exit status
// tells which one it was.
func dieOf(syscall.Signal) {}
