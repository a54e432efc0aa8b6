package pressure

import (
	"context"
	"errors"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/sandbox"
)

const (
	// KillWriters kills a process that has written at least this many bytes:
	//
	//	max(minWritten, bytes written by the task's heaviest writer / writerDivisor)
	minWritten, writerDivisor = 1 << 20, 4
	// blockedFileSize is the limit on file size, in bytes, while a task's writes are blocked. It is not 0, because
	// shells need small temporary files for here-documents. The value is unusual so that the agent can tell its own
	// limit from a limit that a program has set.
	blockedFileSize = 4095
	// signalTimeout is how long the agent waits for PID 1 of a gVisor container to kill the container's other
	// processes.
	signalTimeout = 5 * time.Second
)

// KillWriters kills the task's processes that have written the most to the disk. If the argument "all" is true, it
// kills every process except PID 1. It does the same for a task in gVisor, because gVisor hides the individual
// processes from the host. KillWriters implements disk.Sandbox.
func (t *Task) KillWriters(ctx context.Context, why string, all bool) {
	t.announce("disk", why)
	if t.inGVisor() {
		ctx, cancel := context.WithTimeout(ctx, signalTimeout)
		defer cancel()
		if err := (sandbox.Client{Open: t.container.Tunnel}).SignalProcess(ctx, sandbox.AllProcesses, unix.SIGKILL); err != nil {
			t.log.Warn("could not kill the processes of a task", "err", err)
		}
		return
	}
	_, victims := t.processes()
	if !all {
		// Kill only the heavy writers. The kernel adds an exited child's write_bytes to those of its parent. So a shell
		// that writes through many short commands counts as a heavy writer too.
		written, threshold := map[int]int64{}, int64(minWritten)
		for _, p := range victims {
			// The read fails if the process has ended. Such a process counts as having written nothing.
			text, _ := os.ReadFile(p.path("io"))
			written[p.pid] = numbers(string(text))["write_bytes"]
			threshold = max(threshold, written[p.pid]/writerDivisor)
		}
		victims = slices.DeleteFunc(victims, func(p process) bool { return written[p.pid] < threshold })
	}
	t.kill(victims)
}

// WasWarned implements disk.Sandbox. It reports whether the agent has ever stored a warning for this task that the node
// is short of a resource, such as disk space or memory. The warning is meant for the task's owner.
func (t *Task) WasWarned() bool { return t.container.WasWarned() }

// BlockWrites implements disk.Sandbox. It keeps the task's files from growing, or lets them grow again. To do so, it
// changes the soft limit on file size (RLIMIT_FSIZE) of each of the task's processes. Commands that start later inherit
// that limit from PID 1. BlockWrites does nothing in gVisor, which hides the task's processes from the host.
func (t *Task) BlockWrites(block bool) {
	if t.inGVisor() {
		return
	}
	first, others := t.processes()
	for _, p := range append([]process{first}, others...) {
		if !t.has(p) {
			continue
		}
		err := limitFiles(p, block)
		if errors.Is(err, unix.EPERM) {
			err = asOwnerOf(p, func() error { return limitFiles(p, block) })
		}
		if err != nil && !errors.Is(err, unix.ESRCH) {
			t.log.Warn("could not change how much a process may write", "pid", p.pid, "err", err)
		}
	}
}

func limitFiles(p process, block bool) error {
	var limit unix.Rlimit
	switch err := unix.Prlimit(p.pid, unix.RLIMIT_FSIZE, nil, &limit); {
	case err != nil:
		return err
	case block && limit.Cur > blockedFileSize:
		limit.Cur = blockedFileSize
	case !block && limit.Cur == blockedFileSize:
		limit.Cur = limit.Max
	default:
		return nil
	}
	return unix.Prlimit(p.pid, unix.RLIMIT_FSIZE, &limit, nil)
}

// asOwnerOf runs f on a thread that has the real user ID and group ID of p. An agent without the capability
// SYS_RESOURCE needs these IDs to change the limits of p.
func asOwnerOf(p process, f func() error) error {
	const unchanged = ^uintptr(0)
	// setIDs uses raw system calls, because the functions of package unix would change the IDs of all threads.
	setIDs := func(uid, gid int64) bool {
		_, _, group := unix.RawSyscall(unix.SYS_SETRESGID, uintptr(gid), unchanged, unchanged)
		_, _, user := unix.RawSyscall(unix.SYS_SETRESUID, uintptr(uid), unchanged, unchanged)
		return group == 0 && user == 0
	}
	runtime.LockOSThread()
	uid, gid := os.Getuid(), os.Getgid()
	setIDs(p.uid, p.gid) // The result is ignored. If the IDs stay unchanged, f returns a permission error.
	err := f()
	// If the IDs cannot be restored, the thread stays locked. Go then never runs other goroutines on the thread, and
	// ends it together with this goroutine.
	if setIDs(int64(uid), int64(gid)) {
		runtime.UnlockOSThread()
	}
	return err
}
