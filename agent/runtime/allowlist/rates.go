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
	// handshakeRate and handshakeBurst limit how fast a task can open connections whose TLS the agent decrypts. Each
	// such connection costs two TLS handshakes and about 4 ms of CPU time.
	handshakeRate  = 20
	handshakeBurst = 200
	// stepRate limits the parsing work, which is counted in steps. Reading any of the following is one step: a line of
	// HTTP, each further KiB of a long line, a TLS record, or a part of an HTTP/2 frame. A single write of a program
	// can cause thousands of steps.
	stepRate = 10_000
)

// hostRate is how many connections per second all tasks of one owner together may make to one host. The limit keeps an
// owner from using up the source ports that the agent and other owners need for the same host. Linux has about 28,000
// source ports for connections to one host, and a closed connection occupies its port for another minute.
const hostRate = 300

// A spender counts the work of parsing a task's traffic against the task's rate limit, and waits if the limit is
// exceeded. One step is a unit of that work, such as reading one line of HTTP. If the spender returns an error, the
// connection must be closed.
type spender func(steps int) error

type ownerAndHost struct {
	owner string
	// host is normally the destination of the owner's connections. Two special values identify rate limiters that
	// belong to no host. The zero value stands for the limiter on parsing the tasks' traffic. Port 443 without an
	// address stands for the limiter on TLS handshakes.
	host netip.AddrPort
}

// ownerLimiters holds the rate limiters that all tasks of an owner share. It keeps only the most recently used
// limiters. Dropping the others is harmless, because a limiter that has been idle is not slowing anyone down.
type ownerLimiters struct {
	recent *lru.Cache[ownerAndHost, *rate.Limiter]
}

func newOwnerLimiters() ownerLimiters {
	recent, _ := lru.New[ownerAndHost, *rate.Limiter](1 << 14) // lru.New fails only for a size of 0.
	return ownerLimiters{recent}
}

func (p ownerLimiters) of(key ownerAndHost, perSecond int) *rate.Limiter {
	limiter, ok := p.recent.Get(key)
	if !ok {
		limiter = rate.NewLimiter(rate.Limit(perSecond), 2*maxConnections)
		p.recent.Add(key, limiter)
	}
	return limiter
}

// awaitDial waits until the owner may make another connection to a host. It returns an error if ctx ends first.
func (p ownerLimiters) awaitDial(ctx context.Context, owner string, host netip.AddrPort) error {
	return p.of(ownerAndHost{owner, host}, hostRate).Wait(ctx)
}

// awaitSteps waits until the owner's rate limit allows the given number of steps. A step is a unit of the work of
// parsing a task's traffic, such as reading one line of HTTP. The owner's limit is stepRate times the number of CPU
// cores, but at least twice stepRate.
func (p ownerLimiters) awaitSteps(ctx context.Context, owner string, steps int) error {
	return p.of(ownerAndHost{owner: owner}, stepRate*max(2, runtime.NumCPU())).WaitN(ctx, steps)
}

// awaitHandshake waits until the owner's rate limit allows another TLS handshake. The owner's limit is handshakeRate
// times the number of CPU cores, but at least twice handshakeRate.
func (p ownerLimiters) awaitHandshake(ctx context.Context, owner string) error {
	key := ownerAndHost{owner, netip.AddrPortFrom(netip.Addr{}, hostlist.PortHTTPS)}
	return p.of(key, handshakeRate*max(2, runtime.NumCPU())).Wait(ctx)
}
