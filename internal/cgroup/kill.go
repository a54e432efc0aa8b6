package cgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ecs/internal/wait"

	"golang.org/x/sys/unix"
)

const (
	// The shortest and longest pause between checks of a cgroup that is being killed.
	killPause    = 5 * time.Millisecond
	longestPause = 80 * time.Millisecond
	// freezeWithin is how long freezing may take before the cgroup is killed anyway: a
	// process may be stuck in the kernel.
	freezeWithin = 50 * time.Millisecond
	freezePoll   = time.Millisecond
)

// Kill kills every process of a cgroup and of those below it until none is left, and then
// returns nil. Processes can't escape by forking, or by being stopped, frozen or short of
// CPU time. Kill removes the cgroup's CPU limit and raises its weight, so it can't be used again.
//
// If processes are left when ctx ends, the error is ctx's.
func Kill(ctx context.Context, dir string) error {
	if dir == "" {
		return ErrUnknown
	}
	kill := killFrozen
	if unified(dir) {
		kill = killUnified
	}
	backoff := wait.Backoff{First: killPause, Longest: longestPause}
	for first := true; ; first = false {
		pids, err := Pids(dir)
		if err != nil {
			return fmt.Errorf("kill cgroup %s: %w", dir, err)
		}
		if len(pids) == 0 {
			return nil
		}
		removeCPULimit(dir) // This is repeated, because a concurrent RenewCPUQuota can restore the limit.
		if first {
			RaiseWeight(dir)
		}
		if err := kill(ctx, dir); err != nil {
			return fmt.Errorf("kill cgroup %s: %w", dir, err)
		}
		if err := backoff.Wait(ctx); err != nil {
			return fmt.Errorf("kill cgroup %s: %w", dir, err)
		}
	}
}

// killUnified lets the kernel kill everything at once, which requires 5.14.
func killUnified(_ context.Context, dir string) error {
	if write(dir, "cgroup.kill", "1") == nil {
		return nil
	}
	// Under cgroup v2 a frozen process can be killed, so there is no need to thaw it.
	_ = write(dir, "cgroup.freeze", "1")
	return signalAll(dir)
}

// killFrozen kills the processes while they are frozen and can't fork. Under v1 the
// signal takes effect when they are thawed.
func killFrozen(ctx context.Context, dir string) error {
	freezer := sibling(dir, "freezer")
	if freezer == "" {
		return signalAll(dir)
	}
	freeze(ctx, freezer)
	return errors.Join(signalAll(dir), thaw(freezer))
}

// freeze freezes the cgroup and waits a short time until that is done.
func freeze(ctx context.Context, freezer string) {
	if write(freezer, "freezer.state", "FROZEN") != nil {
		return // kill it without freezing
	}
	for end := time.Now().Add(freezeWithin); time.Now().Before(end); {
		state, err := os.ReadFile(filepath.Join(freezer, "freezer.state"))
		if err != nil || strings.TrimSpace(string(state)) == "FROZEN" || wait.Sleep(ctx, freezePoll) != nil {
			return
		}
	}
}

// thaw thaws the cgroup and those below it, even if something else froze them.
func thaw(freezer string) error {
	if err := write(freezer, "freezer.state", "THAWED"); err != nil && !isGone(err) {
		return err
	}
	below, err := children(freezer)
	for _, child := range below {
		err = errors.Join(err, thaw(child))
	}
	return err
}

func signalAll(dir string) error {
	pids, err := Pids(dir)
	for _, pid := range pids {
		if kill := unix.Kill(pid, unix.SIGKILL); kill != nil && !errors.Is(kill, unix.ESRCH) {
			err = errors.Join(err, fmt.Errorf("kill pid %d: %w", pid, kill))
		}
	}
	return err
}

// removeCPULimit lets the processes use as much CPU time as they need to end: a fork bomb
// with a small quota takes seconds to die. Errors are ignored, as the kill works without
// this too.
func removeCPULimit(dir string) {
	if unified(dir) {
		_ = write(dir, "cpu.max", "max")
	} else if cpu := sibling(dir, "cpu"); cpu != "" {
		_ = write(cpu, "cpu.cfs_quota_us", "-1")
	}
}

// write writes a file of a cgroup. It never creates one.
func write(dir, name, value string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}
