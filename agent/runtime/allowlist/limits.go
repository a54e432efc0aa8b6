package allowlist

import (
	"sync"

	"golang.org/x/sys/unix"
)

// The limits of one task.
const (
	maxConnections = 1024
	maxLookups     = 128 // programs usually send two queries for a name
	// maxWide is how many connections get a large receive buffer, which
	// a fast download from a distant host needs. The buffers count as the agent's memory, and not as the task's.
	maxWide = 16
)

// What one connection can take of the agent's resources.
const (
	connectionFiles  = 6 // two sockets, and a pipe for each direction
	connectionMemory = 1 << 20
	wideMemory       = 4 << 20
)

// pools are the limits of all tasks of a node together.
type pools struct{ connections, wide, lookups *pool }

// poolsOfMachine leaves the agent an eighth of its descriptors. It stays below the quarter of the machine's
// memory that the agent's unit allows, and keeps an owner's sockets near the sixteenth at which the kernel slows all of TCP.
func poolsOfMachine() pools {
	var files unix.Rlimit
	var machine unix.Sysinfo_t
	_, _ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files), unix.Sysinfo(&machine) // both fail only for a wrong pointer
	memory := machine.Totalram * uint64(machine.Unit)
	connections := int(min(files.Cur/(connectionFiles+2), memory/6/connectionMemory))
	return pools{connections: newPool(connections, maxConnections), lookups: newPool(connections, maxLookups),
		wide: newPool(int(memory/64/wideMemory), maxWide)}
}

// pool divides a number of slots among tasks. A task gets at most half of what the others have left, and an
// owner three quarters, so that there is room for the next task and the next owner.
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
	held  int // guarded by pool.mu
}

// take reports whether the task has got a slot, which it must then release.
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
	if p.byOwner[s.owner]--; p.byOwner[s.owner] == 0 {
		delete(p.byOwner, s.owner)
	}
}
