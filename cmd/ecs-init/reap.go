package main

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/cmd/ecs-init/calls"
)

// reaper waits for every process of the container, and kills all when the program has
// ended.
type reaper struct {
	pid  int // the second stage, later the program
	gone atomic.Bool
	// passed is set once a signal from outside was forwarded.
	passed atomic.Bool
	wake   int // an eventfd that tells the loop that no process is left

	helper atomic.Pointer[calls.Helper] // nil unless the task accepts commands
	// An idle task has no program. It ends when endedBy gets a signal, which then counts as the program's end.
	idle    atomic.Bool
	endedBy chan syscall.Signal

	// Written before wake.
	status unix.WaitStatus
	ended  time.Duration
}

func newReaper(pid int) (*reaper, error) {
	wake, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("make an event: %w", err)
	}
	return &reaper{pid: pid, wake: wake, endedBy: make(chan syscall.Signal, 1)}, nil
}

// run returns when no other process is left.
func (r *reaper) run() {
	r.status = r.awaitProgram()
	if r.idle.Load() && r.status == 0 { // the second stage has prepared the container
		r.helper.Load().Prepared()
		r.status = unix.WaitStatus(r.awaitEndOfIdleTask())
	}
	r.ended = boottime()
	r.gone.Store(true)
	r.stopHelper()
	for {
		killAll()
		// The kernel makes orphans PID 1's children before their parents can be waited
		// for. So without children, no process is left.
		if _, err := unix.Wait4(-1, nil, unix.WALL, nil); err == unix.ECHILD {
			break
		}
		reapReady()
	}
	one := binary.NativeEndian.AppendUint64(nil, 1)
	_, _ = unix.Write(r.wake, one)
}

func (r *reaper) awaitProgram() unix.WaitStatus {
	for {
		if pid, status, err := r.reapNext(); pid == r.pid || err == unix.ECHILD {
			return status
		}
	}
}

func (r *reaper) awaitEndOfIdleTask() syscall.Signal {
	for len(r.endedBy) == 0 {
		if _, _, err := r.reapNext(); err == unix.ECHILD {
			select {
			case <-r.helper.Load().Children.Forked:
			case s := <-r.endedBy:
				return s
			}
		}
	}
	return <-r.endedBy
}

// reapNext waits for the end of a process, and tells the helper. pid is 0 if it has returned for another reason.
func (r *reaper) reapNext() (pid int, status unix.WaitStatus, err error) {
	pid, err = unix.Wait4(-1, &status, unix.WALL, nil)
	// A process that asked to be traced stops for PID 1, which is not its end.
	if err != nil || !status.Exited() && !status.Signaled() {
		return 0, status, err
	}
	if h := r.helper.Load(); h != nil {
		h.Children.Reaped(pid, status)
		runtime.Gosched() // the next wait would keep the only processor from the helper for a while
	}
	return pid, status, nil
}

func reapReady() {
	for {
		if pid, err := unix.Wait4(-1, nil, unix.WALL|unix.WNOHANG, nil); pid <= 0 && err != unix.EINTR {
			return
		}
	}
}

// killAll kills every other process of the container. The kernel does that in one step,
// which no fork can escape.
func killAll() { _ = unix.Kill(-1, unix.SIGKILL) }

func (r *reaper) stopHelper() {
	if h := r.helper.Load(); h != nil {
		h.Stop()
	}
}

// endAll kills all processes, and lets no command start afterwards. An idle task counts as ended by the signal.
func (r *reaper) endAll(s syscall.Signal) {
	r.stopHelper()
	select {
	case r.endedBy <- s:
	default:
	}
	killAll()
}

// signal sends a signal to the program only. Those that ask a program to end make an idle task end.
func (r *reaper) signal(s syscall.Signal) {
	switch {
	case r.gone.Load():
	case !r.idle.Load():
		_ = unix.Kill(r.pid, s)
	case s == unix.SIGTERM, s == unix.SIGINT, s == unix.SIGHUP, s == unix.SIGQUIT, s == unix.SIGKILL:
		r.endAll(s)
	}
}

// forward forwards a signal that PID 1 has received to the program. An idle task ignores it, because one of its
// commands may have sent it.
func (r *reaper) forward(s syscall.Signal) {
	if !r.idle.Load() {
		r.passed.Store(true)
		r.signal(s)
	}
}
