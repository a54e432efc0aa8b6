package main

import (
	"fmt"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/privilege"
)

// becomeReserved changes PID 1 to the user that no task may have. It keeps the
// container's capabilities for the second stage, and returns them.
func becomeReserved() (uint64, error) {
	caps, err := privilege.BecomeReserved()
	if err != nil {
		return 0, err
	}
	// After the change of ids this process is not dumpable, so root owns its files in
	// /proc/1. Then a program that runs as root could write autogroup, which slows PID 1,
	// and oom_score_adj. If the process is dumpable, the reserved user owns them. Tracing
	// also requires that user, which no other process has, or CAP_SYS_PTRACE.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("become the owner of /proc/1: %w", err)
	}
	return caps, nil
}

// keepOnlyKill drops all capabilities that only the second stage needed.
func keepOnlyKill() error {
	const kill = 1 << unix.CAP_KILL
	if err := (privilege.Caps{Effective: kill, Permitted: kill}).SetEverywhere(); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return nil
}
