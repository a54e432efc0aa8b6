package allowlist

import (
	"context"
	"net/netip"
	"runtime"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/time/rate"

	"ecs/internal/hostlist"
)

// These rate limits are in events per second. They limit the CPU time that the agent spends on one task. A task that
// exceeds a limit has to wait.
const (
	connectionRate = 200
	queryRate      = 500
	// handshakeRate and handshakeBurst limit how fast a task can open connections that the agent decrypts. Each such
	// connection costs two TLS handshakes and about 4 ms of CPU time.
	handshakeRate  = 20
	handshakeBurst = 200
	// parseStepRate limits the parsing work, which is counted in steps. Reading any of the following is one step: a
	// line of HTTP, each further KiB of a long line, a TLS record, or a part of an HTTP/2 frame. A single write of a
	// program can cause thousands of steps.
	parseStepRate = 10_000
)

// dialRatePerHost is how many connections per second all tasks of one owner together may make to one host. The limit
// keeps an owner from using up the source ports that the agent and other owners need for the same host. Linux has about
// 28,000 source ports for connections to one host, and a closed connection occupies its port for another minute.
const dialRatePerHost = 300

// A throttleFunc counts parsing steps against the task's rate limit (see parseStepRate), and waits if the limit is
// exceeded. If it returns an error, the caller must stop parsing.
type throttleFunc func(steps int) error

type limiterKey struct {
	owner string
	// host selects one of the owner's limiters:
	//   - A real address and port select the limiter on connections to that host.
	//   - The zero value selects the limiter on parsing work (see parseStepRate).
	//   - Port 443 without an address selects the limiter on TLS handshakes.
	host netip.AddrPort
}

// ownerLimiters holds the rate limiters that all tasks of an owner share. It keeps only the most recently used
// limiters. Dropping the others is harmless, because a limiter that has been idle is not slowing anyone down.
type ownerLimiters struct {
	recent *lru.Cache[limiterKey, *rate.Limiter]
}

func newOwnerLimiters() ownerLimiters {
	recent, _ := lru.New[limiterKey, *rate.Limiter](1 << 14) // lru.New fails only for a size of 0.
	return ownerLimiters{recent}
}

func (p ownerLimiters) of(key limiterKey, perSecond int) *rate.Limiter {
	limiter, ok := p.recent.Get(key)
	if !ok {
		limiter = rate.NewLimiter(rate.Limit(perSecond), 2*maxConnections)
		p.recent.Add(key, limiter)
	}
	return limiter
}

// awaitDial waits until the owner may make another connection to a host. It returns an error if ctx ends first.
func (p ownerLimiters) awaitDial(ctx context.Context, owner string, host netip.AddrPort) error {
	return p.of(limiterKey{owner, host}, dialRatePerHost).Wait(ctx)
}

// awaitSteps waits until the owner's rate limit allows the agent to parse more of the owner's network traffic. The work
// is counted in steps, such as one line of HTTP or one TLS record. All tasks of the owner together are allowed
// parseStepRate * max(2, CPU cores) steps per second.
func (p ownerLimiters) awaitSteps(ctx context.Context, owner string, steps int) error {
	return p.of(limiterKey{owner: owner}, parseStepRate*max(2, runtime.NumCPU())).WaitN(ctx, steps)
}

// awaitHandshake waits until the owner's rate limit allows another TLS handshake. The limit is
// handshakeRate * max(2, CPU cores) per second.
func (p ownerLimiters) awaitHandshake(ctx context.Context, owner string) error {
	key := limiterKey{owner, netip.AddrPortFrom(netip.Addr{}, hostlist.PortHTTPS)}
	return p.of(key, handshakeRate*max(2, runtime.NumCPU())).Wait(ctx)
}
