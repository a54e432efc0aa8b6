package api

import (
	"context"
	"net/http"
	"strconv"
)

// AllProcesses is the id that stands for every process of a task, as in kill(2).
const AllProcesses = -1

// Process is a process of a running task. Its ids are those inside the container.
type Process struct {
	PID         int      `json:"pid"`
	Parent      int      `json:"parent"` // 1 for a command, and for a process whose parent has ended
	Group       int      `json:"group"`  // the PID of the command that started it, unless it has left that group
	UID         int      `json:"uid"`
	State       string   `json:"state"` // one letter, as ps shows it
	Threads     int      `json:"threads"`
	MemoryBytes int64    `json:"memory_bytes"` // resident
	Command     []string `json:"command"`      // cut after 1 KiB, or earlier in a list of more than 512
}

// ProcessList is the answer of GET /v2/tasks/{id}/processes.
type ProcessList struct {
	Processes []Process `json:"processes"`
}

// Processes returns the task's processes in the order of their ids. Like SignalProcess, it also works
// in a task that has used up its memory or its process ids.
func (s *Sandbox) Processes(ctx context.Context) ([]Process, error) {
	list, err := fetch[ProcessList](ctx, s, call{method: http.MethodGet, path: "/processes"})
	return list.Processes, err
}

// SignalProcess sends a signal, such as "KILL", to a process of any user. A negative pid names a group.
// AllProcesses includes the task's own program, if it has one. If a connection breaks, the signal may arrive twice.
func (s *Sandbox) SignalProcess(ctx context.Context, pid int, signal string) error {
	return s.post(ctx, "/processes/"+strconv.Itoa(pid)+"/signal", SignalRequest{Signal: signal})
}
