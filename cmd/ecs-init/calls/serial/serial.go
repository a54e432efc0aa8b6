// Package serial makes the helper's system calls take turns.
//
// Go gives its processor to another thread whenever a system call is slow, which each of them is in a container
// that is short of CPU time. If the task has used up its processes, Go cannot create that thread, and ends
// PID 1. With turns, the number of threads does not depend on the number of calls in progress.
package serial

import (
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Threads is how many threads the calls of this package occupy at most.
const Threads = 2

// Closing a file waits for its reads and writes, so these have a lock of their own.
var transfers, others sync.Mutex

// Do runs system calls that do not wait for anything. They must not use this package.
func Do(calls func()) {
	others.Lock()
	defer others.Unlock()
	calls()
}

// File is a pipe, a terminal or a socket. Waiting for it occupies no thread. Its methods may be called concurrently.
type File struct {
	file *os.File
	raw  syscall.RawConn
}

// NewFile takes over an open descriptor.
func NewFile(fd int) *File {
	f := new(File)
	Do(func() {
		_ = unix.SetNonblock(fd, true) // these two fail only for a descriptor that is not open
		f.file = os.NewFile(uintptr(fd), "stream")
		f.raw, _ = f.file.SyscallConn()
	})
	return f
}

// Control runs a system call on the descriptor once. It fails only if the file is closed or if the call does.
func (f *File) Control(call func(fd int) error) (err error) {
	if closed := f.raw.Control(func(fd uintptr) { err = transfer(call, fd) }); closed != nil {
		return closed
	}
	return err
}

// WhenReadable is like Control, but waits for data and repeats the call while it fails with EAGAIN.
func (f *File) WhenReadable(call func(fd int) error) error { return repeat(f.raw.Read, call) }

// WhenWritable is like WhenReadable, but waits for space.
func (f *File) WhenWritable(call func(fd int) error) error { return repeat(f.raw.Write, call) }

func repeat(await func(func(uintptr) bool) error, call func(int) error) (err error) {
	if late := await(func(fd uintptr) bool { err = transfer(call, fd); return !errors.Is(err, unix.EAGAIN) }); late != nil {
		return late
	}
	return err
}

func transfer(call func(int) error, fd uintptr) error {
	transfers.Lock()
	defer transfers.Unlock()
	for {
		if err := call(int(fd)); err != unix.EINTR {
			return err
		}
	}
}

// Read implements io.Reader.
func (f *File) Read(p []byte) (n int, err error) {
	err = f.WhenReadable(func(fd int) (err error) { n, err = unix.Read(fd, p); return err })
	if n == 0 && err == nil && len(p) > 0 {
		err = io.EOF
	}
	return max(n, 0), err
}

// Write implements io.Writer.
func (f *File) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		err = f.WhenWritable(func(fd int) error {
			n, err := unix.Write(fd, p[written:])
			written += max(n, 0)
			return err
		})
	}
	return written, err
}

// SetReadDeadline makes waiting for data fail with os.ErrDeadlineExceeded from that time on. Zero removes it.
func (f *File) SetReadDeadline(t time.Time) { _ = f.file.SetReadDeadline(t) } // a closed file fails anyway

// SetWriteDeadline is like SetReadDeadline for writes.
func (f *File) SetWriteDeadline(t time.Time) { _ = f.file.SetWriteDeadline(t) }

// Close also ends the reads and writes in progress. It may be called again.
func (f *File) Close() { Do(func() { f.file.Close() }) }
