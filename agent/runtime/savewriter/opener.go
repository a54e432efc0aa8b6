package savewriter

import (
	"context"
	"errors"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/wait"
)

// leasePoll is the pause between attempts to open a file on which a program holds a file lease (F_SETLEASE).
const leasePoll = 50 * time.Millisecond

// opener opens the directories and regular files of a Source for reading. An opener must be closed.
//
// A program can hold a write lease on a file (F_SETLEASE). Opening that file causes two problems:
//   - Linux sends the program a signal, which may end the program.
//   - The open succeeds only after the program has released the lease, and a frozen program cannot do so.
//
// The lease applies only to opens through the overlay mount. So the opener avoids the lease where possible, by opening
// the underlying file in the overlay's upper directory.
type opener struct {
	upper finder
	// metacopy is the name of an extended attribute. overlayfs sets it on a file if only the file's metadata was copied
	// to the upper directory. The file's content is then still in a lower layer.
	metacopy string
	// frozen is true if the container is frozen. It decides what happens if a file lease (F_SETLEASE) still blocks an
	// open, for example in a volume. If frozen is false, the open fails. If it is true, the opener retries until Linux
	// revokes the lease, which takes 45 s by default (/proc/sys/fs/lease-break-time).
	frozen bool
}

func newOpener(from Source, frozen bool) *opener {
	return &opener{upper: finder{root: from.Upper}, metacopy: from.overlayXattrPrefix() + "metacopy", frozen: frozen}
}

func (o *opener) close() { o.upper.close() }

func (o *opener) open(ctx context.Context, e *entry) (*os.File, error) {
	if f := o.openUpper(e); f != nil {
		return f, nil
	}
	for {
		f, err := e.reopen()
		if !errors.Is(err, unix.EWOULDBLOCK) || !o.frozen {
			return f, err
		}
		if err := wait.Sleep(ctx, leasePoll); err != nil {
			return nil, err
		}
	}
}

// openUpper opens the file in the upper directory that holds the content of e. It returns nil if there is none.
func (o *opener) openUpper(e *entry) (f *os.File) {
	if o.upper.root == nil || !e.isRegular() {
		return nil
	}
	err := o.upper.with(e.path, func(upper *entry) (err error) {
		// Check that upper is the same file as e. Compare ctime and size, because overlayfs may report a different
		// inode number than the underlying file has.
		if !upper.isRegular() || upper.stat.Ctim != e.stat.Ctim || upper.stat.Size != e.stat.Size {
			return errChanged
		}
		f, err = upper.reopen()
		return err
	})
	if err != nil {
		return nil
	}
	if _, err := unix.Fgetxattr(int(f.Fd()), o.metacopy, nil); err != unix.ENODATA {
		f.Close()
		return nil
	}
	return f
}

// reopen opens the entry's file for reading, through the O_PATH descriptor in e.handle. It does not use e.path, because
// a program in the container may have put a device file at that path by now. reopen fails with EWOULDBLOCK if a program
// holds a write lease on the file (see F_SETLEASE in fcntl(2)).
func (e *entry) reopen() (*os.File, error) {
	const flags = unix.O_RDONLY | unix.O_NOATIME | unix.O_NONBLOCK | unix.O_CLOEXEC
	fd, err := unix.Open("/proc/self/fd/"+strconv.Itoa(e.handle), flags, 0)
	if err != nil {
		return nil, unreadable(e.path, err)
	}
	return os.NewFile(uintptr(fd), "the file"), nil
}
