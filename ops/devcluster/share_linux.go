package devcluster

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxProcs limits how many threads of a Go program run at the same time.
	maxProcs = "GOMAXPROCS"
	// usualSlack is the default timer slack of Linux: how late a thread's sleep may end.
	usualSlack = 50 * time.Microsecond
	// sharedSlack is the timer slack for programs that share a machine's cores. In every
	// busy Go program one thread wakes up every 20 µs (runtime.sysmon): with six programs
	// on two cores this used a fifth of the CPU time. A millisecond does not matter for
	// any deadline of ECS.
	sharedSlack = time.Millisecond
)

// StartAmong starts one of several busy programs that share a machine. By default each Go
// program uses as many threads as there are cores, so threads wake up only to wait for a
// core. StartAmong sets GOMAXPROCS to a share of the cores and the scheduling policy of
// WaitTurns. If GOMAXPROCS or the timer slack (prctl(2), PR_SET_TIMERSLACK) is already
// set, it is not changed.
func StartAmong(programs int, cmd *exec.Cmd) error {
	if share := shareOfCores(programs); share != "" {
		cmd.Env = append(cmd.Environ(), share)
	}
	return inTurn(func() error { return withSlack(sharedSlack, cmd.Start) })
}

// shareOfCores returns the setting for the environment, or "" if it is already set.
func shareOfCores(programs int) string {
	if os.Getenv(maxProcs) != "" {
		return ""
	}
	// GOMAXPROCS also takes a CPU quota into account, unlike the number of cores.
	return fmt.Sprintf("%s=%d", maxProcs, coresEach(runtime.GOMAXPROCS(0), programs))
}

// coresEach assigns each core twice, because the programs are not all busy at the same
// time.
func coresEach(cores, programs int) int { return min(cores, max(1, 2*cores/max(1, programs))) }

// inTurn calls start on a thread with the policy of WaitTurns, which the new process
// inherits.
func inTurn(start func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if schedule(0, unix.SCHED_NORMAL, unix.SCHED_BATCH) {
		defer schedule(0, unix.SCHED_BATCH, unix.SCHED_NORMAL)
	}
	return start()
}

// WaitTurns sets the scheduling policy of this program to SCHED_BATCH (sched(7)) until
// undo is called, as for the programs of StartAmong. Threads that wake up then do not
// preempt running ones. Otherwise a program would often be interrupted by the one to
// which it has just sent data.
func WaitTurns() (undo func()) {
	if !scheduleAll(unix.SCHED_NORMAL, unix.SCHED_BATCH) {
		return func() {} // the policy was set by the program that started this one
	}
	return func() { scheduleAll(unix.SCHED_BATCH, unix.SCHED_NORMAL) }
}

// scheduleAll calls schedule for all threads of this program, including those that are
// created in the meantime.
func scheduleAll(from, to uint32) (some bool) {
	for changed := true; changed; some = some || changed {
		changed = false
		threads, _ := os.ReadDir("/proc/self/task") // an error only costs speed
		for _, t := range threads {
			if id, err := strconv.Atoi(t.Name()); err == nil && schedule(id, from, to) {
				changed = true
			}
		}
	}
	return some
}

// schedule changes a thread's policy and reports whether it did. If the kernel refuses,
// this only costs speed.
func schedule(thread int, from, to uint32) bool {
	attr, err := unix.SchedGetAttr(thread, 0)
	if err != nil || attr.Policy != from {
		return false
	}
	attr.Policy = to
	return unix.SchedSetAttr(thread, attr, 0) == nil
}

// withSlack calls start on a thread with this timer slack, unless it was already changed.
// The new process inherits it. If the kernel refuses, this only costs speed.
func withSlack(slack time.Duration, start func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if had, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || time.Duration(had) != usualSlack {
		return start()
	}
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0); err != nil {
		return start()
	}
	defer func() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(usualSlack), 0, 0, 0) }()
	return start()
}
