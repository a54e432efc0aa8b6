package fence

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const (
	// fifoPriority is the lowest real-time priority. It is enough to run ahead of all ordinary processes, and no task
	// has a real-time priority.
	fifoPriority = 1
	niceness     = -20
	oomScore     = "-999"
	// maxPasses limits how many times raiseThreads looks for new threads.
	maxPasses = 100
)

// Prioritise keeps a saturated machine from delaying this process. The process gets priority over all ordinary
// processes, is not swapped out, and is killed last if the machine runs out of memory. The error lists the steps that
// were not permitted. The remaining steps are in effect despite the error.
func Prioritise() error {
	errs := []error{raiseThreads()}
	// MCL_ONFAULT locks only the pages that are in use. Without this flag, the kernel would allocate all of the address
	// space that Go reserves.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		errs = append(errs, fmt.Errorf("lock memory: %w", err))
	}
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte(oomScore), 0); err != nil {
		errs = append(errs, fmt.Errorf("set oom_score_adj: %w", err))
	}
	return errors.Join(errs...)
}

// raiseThreads gives every thread of the process real-time priority or, if that is refused, the highest ordinary
// priority.
//
// The Go runtime may start threads meanwhile, so raiseThreads repeats until a pass finds no thread to change. Threads
// that start after that pass inherit the priority from the thread that creates them.
func raiseThreads() error {
	for range maxPasses {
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
			changed, err := raise(tid)
			if err != nil {
				return fmt.Errorf("raise the priority: %w", err)
			}
			if changed {
				raised++
			}
		}
		if raised == 0 {
			return nil
		}
	}
	return errors.New("raise the priority: new threads were created all the time")
}

// raise raises the priority of one thread, and reports whether a change was needed. It is not an error if the thread
// has exited meanwhile.
func raise(tid int) (bool, error) {
	now, err := unix.SchedGetAttr(tid, 0)
	if errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	if err != nil || now.Policy == unix.SCHED_FIFO || now.Nice == niceness {
		return false, err
	}
	realTime := &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_FIFO, Priority: fifoPriority}
	err = unix.SchedSetAttr(tid, realTime, 0)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINVAL) {
		// The kernel has refused real-time priority, for example because this process's cgroup is allowed no real-time
		// CPU time. The highest ordinary priority is used instead.
		ordinary := &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_NORMAL, Nice: niceness}
		err = unix.SchedSetAttr(tid, ordinary, 0)
	}
	if errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	return true, err
}
