package hostproxy

import (
	"context"
	"net/netip"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

// The limits of one task.
const (
	maxConnections = 1024
	maxLookups     = 64
	// maxWide is how many connections get a receive buffer that the kernel may enlarge to several MiB, which
	// a fast download from a distant host needs. The buffers count as the agent's memory, and not as the task's.
	maxWide = 16
	// These rates, per second, limit the processor time that a task costs the agent. Beyond them it has to wait.
	connectionRate = 200
	queryRate      = 500
)

// What one connection can take of the agent's resources.
const (
	connectionFiles  = 6 // two sockets, and a pipe for each direction
	connectionMemory = 1 << 20
	wideMemory       = 8 << 20
)

// pools are the limits of all tasks of a node together.
type pools struct{ connections, wide, lookups *pool }

// poolsOfMachine leaves the agent an eighth of its descriptors. It stays below the quarter of the machine's
// memory that the agent's unit allows.
func poolsOfMachine() pools {
	var files unix.Rlimit
	var machine unix.Sysinfo_t
	_, _ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files), unix.Sysinfo(&machine) // both fail only for a wrong pointer
	memory := machine.Totalram * uint64(machine.Unit)
	connections := int(min(files.Cur/(connectionFiles+2), memory/6/connectionMemory))
	return pools{connections: newPool(connections, maxConnections), lookups: newPool(connections, maxLookups),
		wide: newPool(int(memory/32/wideMemory), maxWide)}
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

// hostRate is how many connections per second all tasks of an owner may make to one host. The machine has 28,000 ports for
// each host, and a closed connection keeps its own for a minute. The agent and other owners may need that host too.
const hostRate = 300

type ownerAndHost struct {
	owner string
	host  netip.AddrPort
}

// hostPaces enforces hostRate. It remembers only the recent hosts, among which a busy one always is.
type hostPaces struct {
	recent *lru.Cache[ownerAndHost, *rate.Limiter]
}

func newHostPaces() hostPaces {
	recent, _ := lru.New[ownerAndHost, *rate.Limiter](1 << 14) // it fails only for a size of 0
	return hostPaces{recent}
}

// await returns when the owner may make a connection, or with an error when ctx ends.
func (h hostPaces) await(ctx context.Context, owner string, host netip.AddrPort) error {
	pace, ok := h.recent.Get(ownerAndHost{owner, host})
	if !ok {
		pace = rate.NewLimiter(hostRate, 2*maxConnections)
		h.recent.Add(ownerAndHost{owner, host}, pace)
	}
	return pace.Wait(ctx)
}
