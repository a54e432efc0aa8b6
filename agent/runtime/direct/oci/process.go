package oci

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/overlaymount"
)

// Unknown is the exit code of a process that is no child of this one.
const Unknown = -1

// process refers to a process by a descriptor, so that another one with the same id is never taken for it.
// Waiting needs no thread.
type process struct {
	pid  int
	file *os.File
	done chan struct{} // closed when the next fields are set
	code int
	err  error
}

func watchProcess(pid int) (*process, error) {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("open process %d: %w", pid, err)
	}
	p := &process{pid: pid, file: os.NewFile(uintptr(fd), "pidfd"), done: make(chan struct{}), code: Unknown}
	go func() { // close waits for it
		defer close(p.done)
		raw, err := p.file.SyscallConn()
		if err == nil {
			err = raw.Read(func(fd uintptr) bool { return p.collect(int(fd), pid) })
		}
		p.err = err
	}()
	return p, nil
}

// collect reports whether the process has ended, and then stores its exit code.
func (p *process) collect(fd, pid int) bool {
	n, err := 0, error(unix.EINTR)
	for err == unix.EINTR {
		n, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	}
	if n <= 0 {
		return false
	}
	if unix.Waitid(unix.P_PIDFD, fd, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT|unix.WNOHANG, nil) != nil {
		return true // it is no child, and its id may be another process's by now
	}
	var status unix.WaitStatus
	if got, _ := unix.Wait4(pid, &status, unix.WNOHANG, nil); got == pid {
		if p.code = status.ExitStatus(); status.Signaled() {
			p.code = 128 + int(status.Signal())
		}
	}
	return true
}

func readPID(file string) (int, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// openProcess opens the process whose id is in a file.
func openProcess(file string) (*process, error) {
	pid, err := readPID(file)
	if err != nil {
		return nil, fmt.Errorf("read the id of the container's first process: %w", err)
	}
	return watchProcess(pid)
}

// findProcess is openProcess for a file that may be old. It returns nil unless the process is in the cgroup.
func findProcess(file, cgroupPath string) *process {
	pid, err := readPID(file)
	groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil || !strings.Contains(string(groups), cgroupPath+"\n") {
		return nil
	}
	p, _ := watchProcess(pid) // it may have ended since
	return p
}

// childrenAmong opens those of the processes whose parent is this one.
func childrenAmong(pids []int) (children []*process) {
	for _, pid := range pids {
		if statusNumber(pid, "PPid") != os.Getpid() {
			continue
		}
		if p, err := watchProcess(pid); err == nil {
			children = append(children, p)
		}
	}
	return children
}

// openRoot opens the file system that the process has as its root, without the mounts below it. The error wraps ESRCH
// if the process has ended.
func (p *process) openRoot() (root *os.File, err error) {
	raw, err := p.file.SyscallConn()
	if err != nil {
		return nil, err
	}
	err = overlaymount.Isolated(func() (err error) {
		closed := raw.Control(func(fd uintptr) { err = unix.Setns(int(fd), unix.CLONE_NEWNS) })
		if err = errors.Join(closed, err); err != nil {
			return err
		}
		fd, err := unix.OpenTree(unix.AT_FDCWD, "/", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err == nil {
			root = os.NewFile(uintptr(fd), "/")
		}
		return err
	})
	return root, err
}

func (p *process) wait(ctx context.Context) (int, error) {
	select {
	case <-p.done:
		return p.code, p.err
	case <-ctx.Done():
		return Unknown, context.Cause(ctx)
	}
}

func (p *process) close() {
	p.file.Close()
	<-p.done
}
