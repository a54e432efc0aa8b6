package fence

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const (
	// fifoPriority is the lowest real-time priority. It precedes all processes without
	// one, which includes all tasks.
	fifoPriority = 1
	niceness     = -20
	oomScore     = "-999"
	// passes limits how often new threads are searched for.
	passes = 100
)

// Prioritise keeps a saturated machine from delaying this process: it gets priority over
// all ordinary processes, is not swapped out, and is the last one that is killed if the
// machine is out of memory. The error lists the steps that were not permitted; the others
// are in effect.
func Prioritise() error {
	faults := []error{raiseThreads()}
	// MCL_ONFAULT locks only memory that is used. Without it, all of the address space
	// that Go reserves would be allocated.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		faults = append(faults, fmt.Errorf("lock memory: %w", err))
	}
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte(oomScore), 0); err != nil {
		faults = append(faults, fmt.Errorf("set oom_score_adj: %w", err))
	}
	return errors.Join(faults...)
}

// raiseThreads gives every thread of the process real-time priority, or the highest
// ordinary one. A new thread inherits the priority of the thread that creates it. So it
// is done when it finds no thread without the priority.
func raiseThreads() error {
	for range passes {
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return fmt.Errorf("list threads: %w", err)
		}
		raised := 0
		for _, t := range threads {
			tid, err := strconv.Atoi(t.Name())
			if err != nil {
				return err
			}
			did, err := raise(tid)
			if err != nil {
				return fmt.Errorf("raise the priority: %w", err)
			}
			if did {
				raised++
			}
		}
		if raised == 0 {
			return nil
		}
	}
	return errors.New("raise the priority: new threads were created all the time")
}

// raise reports whether the priority had to be changed. The thread may end meanwhile.
func raise(tid int) (bool, error) {
	now, err := unix.SchedGetAttr(tid, 0)
	if errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	if err != nil || now.Policy == unix.SCHED_FIFO || now.Nice == niceness {
		return false, err
	}
	err = unix.SchedSetAttr(tid, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_FIFO, Priority: fifoPriority}, 0)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINVAL) {
		// For example, the cgroup may have no real-time budget.
		err = unix.SchedSetAttr(tid, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_NORMAL, Nice: niceness}, 0)
	}
	if errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	return true, err
}
