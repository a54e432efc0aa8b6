package allowlist

import (
	"sync"

	"golang.org/x/sys/unix"
)

// These limits apply to each task.
const (
	maxConnections = 1024
	// maxLookups is how many DNS queries of a task the agent resolves at the same time. Programs usually send two
	// queries for each name, one for IPv4 and one for IPv6.
	maxLookups = 128
	// maxLargeBuffers is how many of a task's connections get a large receive buffer. A fast download from a distant
	// host needs such a buffer. The number is limited because the buffers count as the agent's memory, and not as the
	// task's.
	maxLargeBuffers = 16
)

const (
	// connectionFiles is how many file descriptors one connection can use in the agent: two sockets, and both ends of
	// one pipe for each direction.
	connectionFiles = 6
	// connectionMemory is how many bytes of the agent's memory one connection can use.
	connectionMemory = 1 << 20
	// largeBufferMemory is how many bytes one large receive buffer can use.
	largeBufferMemory = 4 << 20
)

// pools holds the limits that all tasks of a node share.
type pools struct{ connections, largeBuffers, lookups *pool }

// poolsOfMachine returns the node-wide limits, sized for this machine so that:
//   - An eighth of the agent's file descriptors stays free for its other work.
//   - Connections use less than a quarter of the machine's memory. systemd limits the whole agent to that quarter.
//   - The sockets of one owner's tasks use at most about a sixteenth of the machine's memory. If all of the machine's
//     TCP sockets together use more than a sixteenth, the kernel slows down every TCP connection.
func poolsOfMachine() pools {
	var files unix.Rlimit
	var machine unix.Sysinfo_t
	// The errors are ignored, because these calls can fail only if the pointer is invalid.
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

// pool divides the slots of a limited resource, such as connections, among the tasks of a node. Two rules keep some
// slots free for the next task and for the next owner:
//   - A task may hold at most half of the slots that other tasks do not hold. If other tasks hold 20 of 100
//     slots, it may hold 40.
//   - An owner's tasks may together hold at most three quarters of the slots that other owners do not hold.
type pool struct {
	perTask int

	mu      sync.Mutex
	free    int
	byOwner map[string]int
}

func newPool(size, perTask int) *pool {
	return &pool{perTask: perTask, free: size, byOwner: map[string]int{}}
}

// share tracks how many slots of a node-wide pool one task holds.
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
