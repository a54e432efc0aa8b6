package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// separate gives the control nodes half of the cores, and callers and agents the others. These have
// machines of their own in reality, where more requests take no time from the control nodes but for
// the answers. undo gives this process all cores again.
func (p *plane) separate() (undo func(), err error) {
	var all, controls, others unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return nil, fmt.Errorf("find this machine's cores: %w", err)
	}
	if all.Count() < 2 {
		return nil, errors.New("this measurement needs two cores")
	}
	others = all
	for core := 0; controls.Count() < all.Count()/2; core++ {
		if all.IsSet(core) {
			controls.Set(core)
			others.Clear(core)
		}
	}
	err = errors.Join(pin(p.agents, &others), pin(os.Getpid(), &others))
	for _, n := range p.status.Nodes {
		err = errors.Join(err, pin(n.PID, &controls))
	}
	return func() {
		if err := pin(os.Getpid(), &all); err != nil {
			warn("%v", err)
		}
	}, err
}

// pin restricts the threads of a process to some cores. Later threads inherit that.
func pin(pid int, cores *unix.CPUSet) error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, t := range threads {
		id, _ := strconv.Atoi(t.Name()) // all names are numbers
		if err := unix.SchedSetaffinity(id, cores); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("choose the cores of process %d: %w", pid, err)
		}
	}
	return err
}
