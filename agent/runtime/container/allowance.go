package container

import (
	"cmp"
	"errors"
	"sync"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// InitPids is added to a task's limit on processes and threads, to leave room for ecs-init, the container's PID 1.
const InitPids = 16

// allowance changes the memory limit and the process limit of a running container. It does so in two cases:
//
//   - The task has reached a limit. The limit is raised a little for a while, so that the task's owner can still run a
//     command or read a file. The extra amount is called a loan.
//   - The node is short of process IDs. The container's process limit is then lowered.
//
// The methods may be called concurrently.
type allowance struct {
	procs *processes

	mu           sync.Mutex
	pids, memory int64 // the limits with which the container was created
	lentMemory   int64
	lentPids     int64
	// heldPids is the lowered process limit while the node is short of process IDs. If it is 0, the limit pids applies.
	heldPids int64
}

// assign stores the container's normal limits, which follow from the task's resources r.
func (a *allowance) assign(r task.Resources) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pids, a.memory = cmp.Or(r.Pids, task.DefaultPids)+InitPids, cmp.Or(r.Memory, task.DefaultMemory)
}

// lend raises the container's process limit by the given number. Calls do not add up: lend(5) followed by lend(2)
// leaves the limit raised by 2. If the container has too little free memory to run a command or read a file, lend also
// raises the memory limit.
func (a *allowance) lend(pids int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	// Never raise the limits of a gVisor container. The extra room is meant for a container that has reached a limit.
	// But with gVisor, the cgroup limits apply to gVisor itself, which dies when it reaches one.
	if a.procs.inGVisor() {
		return nil
	}
	a.lentPids = pids
	return errors.Join(a.setPidsLocked(), a.lendMemoryLocked(initwire.MaxLentMemory))
}

// limitPids lowers the container's process limit to the given number. Passing 0 restores the normal limit. If the
// method lend has temporarily allowed extra processes, they are added to the new limit. limitPids does nothing for a
// gVisor container.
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

// takeMemoryBack undoes a temporary increase of the container's memory limit (see allowance.lend). If the container
// still needs some of the extra memory, the limit is lowered only partly. takeMemoryBack reports whether the limit is
// back at its normal value.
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
