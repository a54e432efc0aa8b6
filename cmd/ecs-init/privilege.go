package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

// capSets are a thread's capabilities, one bit each.
type capSets struct{ effective, permitted, inheritable uint64 }

func capget() (capSets, error) {
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var d [2]unix.CapUserData
	if err := unix.Capget(&head, &d[0]); err != nil {
		return capSets{}, fmt.Errorf("read capabilities: %w", err)
	}
	join := func(low, high uint32) uint64 { return uint64(high)<<32 | uint64(low) }
	return capSets{join(d[0].Effective, d[1].Effective), join(d[0].Permitted, d[1].Permitted),
		join(d[0].Inheritable, d[1].Inheritable)}, nil
}

func (c capSets) raw() (unix.CapUserHeader, [2]unix.CapUserData) {
	return unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{
		{Effective: uint32(c.effective), Permitted: uint32(c.permitted), Inheritable: uint32(c.inheritable)},
		{Effective: uint32(c.effective >> 32), Permitted: uint32(c.permitted >> 32), Inheritable: uint32(c.inheritable >> 32)},
	}
}

// set sets this thread's capabilities.
func (c capSets) set() error {
	head, data := c.raw()
	return unix.Capset(&head, &data[0])
}

// setEverywhere sets them for all threads of the process.
func (c capSets) setEverywhere() error {
	head, data := c.raw()
	return onAllThreads(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&head)), uintptr(unsafe.Pointer(&data[0])), 0)
}

// onAllThreads makes a system call on every thread, because Linux keeps privileges per
// thread.
//
//go:uintptrescapes
func onAllThreads(trap, a1, a2, a3 uintptr) error {
	if _, _, errno := syscall.AllThreadsSyscall(trap, a1, a2, a3); errno != 0 {
		return errno
	}
	return nil
}

// becomeReserved changes PID 1 to the user that no task may have. It keeps the
// container's capabilities for the second stage, and returns them.
func becomeReserved() (uint64, error) {
	caps, err := capget()
	if err != nil {
		return 0, err
	}
	own, err := initwire.CapSet(initwire.OwnCaps)
	if err != nil {
		return 0, err
	}
	if missing := own &^ caps.permitted; missing != 0 {
		return 0, fmt.Errorf("the container lacks capabilities %#x; it needs %v", missing, initwire.OwnCaps)
	}
	if err := onAllThreads(unix.SYS_PRCTL, unix.PR_SET_KEEPCAPS, 1, 0); err != nil {
		return 0, fmt.Errorf("keep capabilities: %w", err)
	}
	if err := syscall.Setgroups(nil); err != nil {
		return 0, fmt.Errorf("leave all groups: %w", err)
	}
	id := initwire.ReservedID
	err = syscall.Setresgid(id, id, id)
	if errors.Is(err, syscall.EINVAL) {
		// With userns-remap, containers have a user namespace, which has only some of the
		// ids (user_namespaces(7)).
		if id, err = lastID(); err == nil {
			err = syscall.Setresgid(id, id, id)
		}
	}
	if err != nil {
		return 0, fmt.Errorf("change to the reserved group: %w", err)
	}
	if err := syscall.Setresuid(id, id, id); err != nil {
		return 0, fmt.Errorf("change to the reserved user: %w", err)
	}
	if err := (capSets{effective: caps.permitted, permitted: caps.permitted}).setEverywhere(); err != nil {
		return 0, fmt.Errorf("restore capabilities: %w", err)
	}
	// After the change of ids this process is not dumpable, so root owns its files in
	// /proc/1. Then a program that runs as root could write autogroup, which slows PID 1,
	// and oom_score_adj. If the process is dumpable, the reserved user owns them. Tracing
	// also requires that user, which no other process has, or CAP_SYS_PTRACE.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("become the owner of /proc/1: %w", err)
	}
	return caps.permitted, nil
}

// lastID returns the greatest id that is both a user and a group of this user namespace.
func lastID() (int, error) {
	last := initwire.ReservedID
	for _, path := range []string{"/proc/self/uid_map", "/proc/self/gid_map"} {
		text, err := os.ReadFile(path)
		if err != nil {
			return 0, err
		}
		greatest, err := lastMapped(string(text))
		if err != nil {
			return 0, fmt.Errorf("read %s: %w", path, err)
		}
		last = min(last, greatest)
	}
	return last, nil
}

// lastMapped returns the greatest id inside a map, as described in user_namespaces(7):
// each line has the first id inside, the first one outside, and their number.
func lastMapped(idMap string) (int, error) {
	last := 0
	for line := range strings.Lines(idMap) {
		var inside, outside, count int
		if _, err := fmt.Sscan(line, &inside, &outside, &count); err != nil {
			return 0, fmt.Errorf("line %q: %w", strings.TrimSpace(line), err)
		}
		last = max(last, inside+count-1)
	}
	if last == 0 {
		return 0, errors.New("it has no other id than root's")
	}
	return last, nil
}

// keepOnlyKill drops all capabilities that only the second stage needed.
func keepOnlyKill() error {
	const kill = 1 << unix.CAP_KILL
	if err := (capSets{effective: kill, permitted: kill}).setEverywhere(); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return nil
}
