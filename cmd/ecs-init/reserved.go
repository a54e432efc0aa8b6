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

// dropStageCaps drops all capabilities that only the second stage needed. With forCommands they stay permitted,
// so that further second stages can get them. Only a process that has them all may then trace PID 1.
func dropStageCaps(forCommands bool) error {
	const kill = 1 << unix.CAP_KILL
	caps, err := privilege.Get()
	if err != nil {
		return err
	}
	if !forCommands {
		caps.Permitted = kill
	}
	// A command may close / to other users, as `cp -a "$(mktemp -d)/." /` does. PID 1 still has to reach /proc and
	// the agent's sockets.
	effective := kill | caps.Permitted&(1<<unix.CAP_DAC_OVERRIDE)
	if err := (privilege.Caps{Effective: effective, Permitted: caps.Permitted}).SetEverywhere(); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return nil
}
