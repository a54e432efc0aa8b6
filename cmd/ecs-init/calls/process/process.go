// Package process starts the helper's processes through the second stage of ecs-init, which gives them
// the same user, capabilities and limits as a task's program, and notes their end.
package process

import (
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"ecs/cmd/ecs-init/calls/serial"
)

// Process is a process that was started. Its files belong to the caller.
type Process struct {
	PID int
	// Input and Output are its standard streams. A terminal is both Input and Output[0], and Output[1] is nil.
	Input  *serial.File
	Output [2]*serial.File
	// Ended is closed when the process has ended. Status is valid from then on.
	Ended  chan struct{}
	Status unix.WaitStatus
	// Shortage returns sandbox.Exit.Shortage for the time since the start of the process.
	Shortage func() string
}

// Signal sends a signal to the process group, which may outlive the process. The kernel gives its id to no
// other process while the group has members, and after that only when it has gone through all other ids.
func (p *Process) Signal(s syscall.Signal) {
	if unix.Kill(-p.PID, s) != nil { // a second stage has no group yet
		p.SignalAlone(s)
	}
}

// SignalAlone sends a signal to the process unless it has ended, and not to its children.
func (p *Process) SignalAlone(s syscall.Signal) {
	select {
	case <-p.Ended:
	default:
		_ = unix.Kill(p.PID, s)
	}
}

// Children are the processes that the helper has forked. PID 1 waits for them as for all others. The methods
// may be called concurrently.
type Children struct {
	// Forked has a value after each fork. It is for a PID 1 that has had no child to wait for.
	Forked chan struct{}

	forker *forker
	closed atomic.Bool

	mu      sync.Mutex
	running map[int]*Process
}

// NewChildren must be called before the task's program runs. The children get this oom_score_adj.
func NewChildren(oomScore int) (*Children, error) {
	f, err := newForker(oomScore)
	return &Children{Forked: make(chan struct{}, 1), forker: f, running: map[int]*Process{}}, err
}

// Reaped notes the end of a process, which need not be one of the children.
func (c *Children) Reaped(pid int, status unix.WaitStatus) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.running[pid]; p != nil && !c.closed.Load() {
		delete(c.running, pid)
		p.Status = status
		close(p.Ended)
	}
}

// Close is for the end of the task. No process that is forked after it gets to run a command, and no end is
// noted any more, so that callers learn why the task has ended and not only that their command was killed.
func (c *Children) Close() { c.closed.Store(true) }

// fork starts a second stage that reads its request from the socket.
func (c *Children) fork(socket int) (*Process, error) {
	c.mu.Lock() // so that Reaped knows the process when it ends
	defer c.mu.Unlock()
	var pid int
	var err error
	serial.Do(func() { pid, err = c.forker.fork(socket) })
	if err != nil {
		return nil, err
	}
	select {
	case c.Forked <- struct{}{}:
	default:
	}
	if c.closed.Load() { // checked after the fork, so that Close needs no lock
		_ = unix.Kill(pid, unix.SIGKILL)
		return nil, unix.ECANCELED
	}
	p := &Process{PID: pid, Ended: make(chan struct{})}
	c.running[pid] = p
	return p, nil
}
