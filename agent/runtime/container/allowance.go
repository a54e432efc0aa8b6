package container

import (
	"cmp"
	"errors"
	"sync"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// InitPids is how many processes and threads a container may have beyond its task's limit, for PID 1.
const InitPids = 16

// allowance changes the limits of a running container. It lends a little to a task that has used them up, so
// that its owner can still run a command or read a file, and withholds process ids while the node is short of
// them. Its methods may be called concurrently.
type allowance struct {
	procs *processes

	mu           sync.Mutex
	pids, memory int64 // the limits with which the container was created
	lentMemory   int64
	lentPids     int64
	heldPids     int64 // takes the place of pids unless it is 0
}

// assign takes the limits from the container's task.
func (a *allowance) assign(r task.Resources) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pids, a.memory = cmp.Or(r.Pids, task.DefaultPids)+InitPids, cmp.Or(r.Memory, task.DefaultMemory)
}

// lend lets the container have that many more processes than its limit, in place of those that it was
// lent before. It also lends the memory for a call, if the container lacks it.
func (a *allowance) lend(pids int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.procs.inGVisor() { // its limits apply to gVisor itself, which does not survive reaching them
		return nil
	}
	a.lentPids = pids
	return errors.Join(a.setPidsLocked(), a.lendMemoryLocked(initwire.MaxLentMemory))
}

// limitPids does what runtime.Tenant.LimitPids describes. Loans are added to the lower limit.
func (a *allowance) limitPids(most int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.procs.inGVisor() {
		return nil
	}
	a.heldPids = min(most, a.pids)
	return a.setPidsLocked()
}

func (a *allowance) setPidsLocked() error {
	return cgroup.SetPidsLimit(a.procs.cgroup, cmp.Or(a.heldPids, a.pids)+a.lentPids)
}

// takeMemoryBack lowers the memory limit as far as the container no longer needs the loan. It reports whether
// all is back.
func (a *allowance) takeMemoryBack() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lentMemory == 0 || a.lendMemoryLocked(a.lentMemory) == nil && a.lentMemory == 0
}

func (a *allowance) lendMemoryLocked(most int64) error {
	lent := min(max(0, cgroup.UncachedMemory(a.procs.cgroup)+initwire.CallMemory-a.memory), most)
	err := cgroup.SetMemoryLimit(a.procs.cgroup, a.memory+lent)
	if err == nil {
		a.lentMemory = lent
	}
	return err
}
