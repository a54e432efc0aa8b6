package sandbox

import (
	"context"
	"syscall"
)

const (
	// MaxProcesses is how many processes a listing may have. It is more than a task can have.
	MaxProcesses = 8192
	// AllProcesses is the id that stands for every process of the task, as in kill(2).
	AllProcesses = -1
)

// Process describes a process. Its ids are those inside the container.
type Process struct {
	PID     int    `json:"pid"`
	Parent  int    `json:"parent"` // 1 for a command, and for a process whose parent has ended
	Group   int    `json:"group"`  // the PID of the command that started it, unless it has left that group
	UID     int    `json:"uid"`
	State   string `json:"state"` // one letter, as ps shows it
	Threads int    `json:"threads"`
	Memory  int64  `json:"memory"` // resident bytes
	// Argv is cut after 1 KiB. For a process without a command line it is the name in brackets.
	Argv []string `json:"argv"`
	// OnStart is true for a process that stems from the command OnStartName.
	OnStart bool `json:"on_start,omitempty"`
}

// Processes returns all processes of the container except PID 1, sorted by id. It starts no process, so it
// works in a task that has used up its limits. A container of an earlier release refuses it as Invalid.
// A list can take tens of MiB, so reserve is told how much memory each process needs, and its error ends the call.
func (c Client) Processes(ctx context.Context, reserve func(bytes int) error) (all []Process, err error) {
	const perProcess, perArgument = 128, 16
	err = list(ctx, c, Request{Op: OpProcesses}, MaxProcesses, func(r Reply) *Process { return r.Process }, func(p Process) error {
		all = append(all, p)
		size := perProcess + perArgument*cap(p.Argv)
		for _, argument := range p.Argv {
			size += len(argument)
		}
		return reserve(size)
	})
	return all, err
}

// SignalProcess sends a signal to a process, whichever user it belongs to. As in kill(2), a negative pid names a
// group. AllProcesses includes the task's own program, and succeeds even if there is no process. Otherwise the
// refusal is NoProcess if there is none, and Invalid for 0 and 1. Like Processes, it starts no process.
func (c Client) SignalProcess(ctx context.Context, pid int, signal syscall.Signal) error {
	_, err := c.call(ctx, Request{Op: OpSignalProcess, PID: pid, Signal: int(signal)})
	return err
}
