package envd

import (
	"context"
	"math"
	"syscall"

	"ecs/internal/sandbox"
)

// leftoverTag marks the entries of a list that are not commands.
const leftoverTag = "leftover"

// leftoverBytes limits the total size of the leftovers' command lines, so that a task cannot make the answer large.
const leftoverBytes = 256 << 10

// freeProcessBytes is how much memory a list of processes may take without a reservation.
const freeProcessBytes = 16 << 10

// leftovers describes the process groups that belong to no running command, which no other call shows to clients. It
// returns them only if the sandbox uses at least half of its pids or memory. Otherwise it hides them, as E2B always does,
// because a program that kills all listed commands does not expect to kill its daemons too.
func (c call) leftovers(ctx context.Context, running []sandbox.Status) ([]processInfo, error) {
	room := freeProcessBytes
	all, err := c.Processes(ctx, func(bytes int) error {
		if room -= bytes; room >= 0 {
			return nil
		}
		room += listingStep
		return c.Reserve(c.request, listingStep)
	})
	if sandbox.RefusedAs(err, sandbox.Invalid) { // a container from an earlier release can't list processes
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	listed := map[int]bool{}
	for _, s := range running {
		listed[s.PID] = true
	}
	var groups []processInfo
	var threads, resident int64
	for _, p := range all {
		threads, resident = threads+int64(p.Threads), resident+p.Memory
		if p.Group > 1 && !listed[p.Group] {
			listed[p.Group] = true
			groups = append(groups, processInfo{Config: configOf(sandbox.ShortArgv(p.Argv, leftoverBytes/len(all)), ""), PID: p.Group, Tag: leftoverTag})
		}
	}
	if limits := c.task.Spec.Resources; threads < limits.Pids/2 && resident < limits.Memory/2 {
		return nil, nil
	}
	return groups, nil
}

// signalLeftover signals the process group with the id pid, or the single process if there is no such group. All members
// of a group get the signal at once, so even a fork loop can't escape it.
func (c call) signalLeftover(ctx context.Context, pid int, signal syscall.Signal) error {
	if pid <= 1 || pid > math.MaxInt32 { // the group 1 would be sent as -1, which means every process
		return errNoCommand()
	}
	err := c.SignalProcess(ctx, -pid, signal)
	if sandbox.RefusedAs(err, sandbox.NoProcess) {
		err = c.SignalProcess(ctx, pid, signal)
	}
	if sandbox.RefusedAs(err, sandbox.NoProcess) || sandbox.RefusedAs(err, sandbox.Invalid) {
		return errNoCommand()
	}
	return err
}
