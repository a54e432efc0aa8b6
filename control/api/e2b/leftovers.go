package e2b

import (
	"context"
	"errors"
	"math"
	"syscall"

	"ecs/internal/sandbox"
)

// leftoverTag marks the entries of a list that are not commands.
const leftoverTag = "leftover"

// leftoverBytes is what their command lines share, so that a task cannot make the answer large.
const leftoverBytes = 256 << 10

// freeProcessBytes is how much memory a list of processes may take without a reservation.
const freeProcessBytes = 16 << 10

// refusedAs reports whether err is a refusal of that kind from the container.
func refusedAs(err error, kind sandbox.Kind) bool {
	refused, ok := errors.AsType[*sandbox.Error](err)
	return ok && refused.Kind == kind
}

// leftovers describes the process groups that belong to no running command, if the sandbox uses half of its pids or
// memory. Clients have no other call that would show them. E2B never lists them, so they are left out while
// there is room: a program that kills all its commands does not expect that to end its daemons.
func (c call) leftovers(ctx context.Context, running []sandbox.Status) ([]processInfo, error) {
	room := freeProcessBytes
	all, err := c.Processes(ctx, func(bytes int) error {
		if room -= bytes; room >= 0 {
			return nil
		}
		room += listingStep
		return c.reserve(listingStep)
	})
	if refusedAs(err, sandbox.Invalid) { // by a container of an earlier release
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

// signalLeftover signals the process group with that id, or else the process. A group gets a signal at once, so
// that even a loop of forks does not outrun it.
func (c call) signalLeftover(ctx context.Context, pid int, signal syscall.Signal) error {
	if pid <= 1 || pid > math.MaxInt32 { // as a group, 1 would be every process
		return errNoCommand()
	}
	err := c.SignalProcess(ctx, -pid, signal)
	if refusedAs(err, sandbox.NoProcess) {
		err = c.SignalProcess(ctx, pid, signal)
	}
	if refusedAs(err, sandbox.NoProcess) || refusedAs(err, sandbox.Invalid) {
		return errNoCommand()
	}
	return err
}
