package allowlist

import (
	"sync"

	"golang.org/x/sys/unix"
)

// These limits apply to each task.
const (
	maxConnections = 1024
	// maxLookups limits the concurrent DNS lookups. Programs usually send two queries for each name.
	maxLookups = 128
	// maxLargeBuffers is how many connections get a large receive buffer, which a fast download from a distant host
	// needs. The buffers count as the agent's memory, and not as the task's.
	maxLargeBuffers = 16
)

// These are the amounts of the agent's file descriptors and memory that one connection can use.
const (
	connectionFiles   = 6 // A connection has two sockets, and a pipe with two ends for each direction.
	connectionMemory  = 1 << 20
	largeBufferMemory = 4 << 20
)

// pools holds the limits that all tasks of a node share.
type pools struct{ connections, largeBuffers, lookups *pool }

// poolsOfMachine returns pools whose sizes suit this machine. The sizes leave an eighth of the agent's file descriptors
// for its other work. They keep the memory for connections below a quarter of the machine's memory, which is the limit
// of the agent's systemd unit. They also keep the sockets of one owner near a sixteenth of the machine's memory, which
// is where the kernel starts to slow down all TCP connections.
func poolsOfMachine() pools {
	var files unix.Rlimit
	var machine unix.Sysinfo_t
	// Both calls fail only for an invalid pointer.
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files)
	_ = unix.Sysinfo(&machine)
	memory := machine.Totalram * uint64(machine.Unit)
	connections := int(min(files.Cur/(connectionFiles+2), memory/6/connectionMemory))
	return pools{
		connections:  newPool(connections, maxConnections),
		lookups:      newPool(connections, maxLookups),
		largeBuffers: newPool(int(memory/64/largeBufferMemory), maxLargeBuffers),
	}
}

// pool divides a number of slots among tasks. A task gets at most half of the slots that the other tasks have left. An
// owner gets at most three quarters of the slots that the other owners have left. Some capacity therefore remains for
// the next task and for the next owner.
type pool struct {
	perTask int

	mu      sync.Mutex
	free    int
	byOwner map[string]int
}

func newPool(size, perTask int) *pool {
	return &pool{perTask: perTask, free: size, byOwner: map[string]int{}}
}

// share is one task's part of a pool.
type share struct {
	pool  *pool
	owner string
	held  int // held counts the task's slots, and is guarded by pool.mu.
}

// take tries to take a slot for the task, and reports whether it has succeeded. The caller must release the slot.
func (s *share) take() bool {
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.held >= min(p.perTask, p.free) || p.byOwner[s.owner] >= 3*p.free {
		return false
	}
	s.held++
	p.byOwner[s.owner]++
	p.free--
	return true
}

func (s *share) release() {
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	s.held--
	p.free++
	p.byOwner[s.owner]--
	if p.byOwner[s.owner] == 0 {
		delete(p.byOwner, s.owner)
	}
}
