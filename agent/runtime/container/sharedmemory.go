package container

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"

	"ecs/internal/task"
)

// /dev is a file system in memory too, but needs to hold only devices.
const devBytes, devFiles = 1 << 20, 256

// limitSharedMemory bounds the memory of an idle task that no kill frees, where the engine has no option for that.
// Lending memory afterwards is not enough: in a full container PID 1 can be killed before it has asked for a loan.
// pid is that of PID 1, and no command may have run yet.
func limitSharedMemory(p *processes, pid int, r task.Resources) error {
	if r.Memory < task.MinExecMemory {
		return nil
	}
	// The open directory keeps meaning the same process, even if that ends and one of the host gets its id.
	held, err := os.Open(fmt.Sprint("/proc/", pid))
	if err != nil {
		return err
	}
	defer held.Close()
	if !p.contains(pid) || !isPID1(pid) {
		return errors.New("the container has ended")
	}
	proc := fmt.Sprint("/proc/self/fd/", held.Fd())
	// Links are not followed, because the image could make them lead to the host's files.
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	dev, err := unix.Open(proc+"/root/dev", flags, 0)
	if err != nil {
		return fmt.Errorf("open the container's /dev: %w", err)
	}
	defer unix.Close(dev)
	bytes, files := r.IdleShm()
	return errors.Join(resizeTmpfs(dev, ".", devBytes, devFiles), resizeTmpfs(dev, "shm", bytes, files),
		limitSegments(proc, r.IdleSharedMemory()))
}

// resizeTmpfs changes the limits of the tmpfs that is mounted at a name in the open directory /dev.
func resizeTmpfs(dev int, name string, bytes, files int64) error {
	fs, err := unix.Fspick(dev, name, unix.FSPICK_CLOEXEC|unix.FSPICK_SYMLINK_NOFOLLOW)
	if err == nil {
		defer unix.Close(fs)
		err = errors.Join(unix.FsconfigSetString(fs, "size", strconv.FormatInt(bytes, 10)),
			unix.FsconfigSetString(fs, "nr_inodes", strconv.FormatInt(files, 10)))
	}
	if err == nil {
		err = unix.FsconfigReconfigure(fs)
	}
	if err != nil {
		return fmt.Errorf("resize the container's /dev/%s: %w", name, err)
	}
	return nil
}

// limitSegments sets the total size of System V shared memory in the IPC namespace of the process with that directory.
func limitSegments(proc string, bytes int64) error {
	theirs, err := os.Open(proc + "/ns/ipc")
	if err != nil {
		return err
	}
	defer theirs.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	ours, err := os.Open("/proc/thread-self/ns/ipc")
	if err != nil {
		return err
	}
	defer ours.Close()
	if err := unix.Setns(int(theirs.Fd()), unix.CLONE_NEWIPC); err != nil {
		return fmt.Errorf("enter the container's IPC namespace: %w", err)
	}
	err = os.WriteFile("/proc/sys/kernel/shmall", strconv.AppendInt(nil, bytes/int64(os.Getpagesize()), 10), 0)
	return errors.Join(err, unix.Setns(int(ours.Fd()), unix.CLONE_NEWIPC))
}
