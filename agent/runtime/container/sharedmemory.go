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

// limitSharedMemory limits /dev, /dev/shm and System V shared memory in an idle task. Killing processes does not
// free that memory, so if it filled the container, the kernel could kill PID 1 before PID 1 had borrowed more.
// pid is the host's id of PID 1. The function must be called before the task's first command.
func limitSharedMemory(p *processes, pid int, r task.Resources) error {
	if r.Memory < task.MinExecMemory {
		return nil
	}
	// The open directory still refers to PID 1 if that ends and a process of the host reuses its id.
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

// limitSegments limits the total size of System V shared memory in a process's IPC namespace. proc is the
// directory of that process in /proc.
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
