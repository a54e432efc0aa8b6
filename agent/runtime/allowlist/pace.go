package allowlist

import (
	"context"
	"net/netip"
	"runtime"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/time/rate"

	"ecs/internal/hostlist"
)

// These rates, per second, limit the processor time that a task costs the agent. Beyond them it has to wait.
const (
	connectionRate = 200
	queryRate      = 500
	// These are for the connections whose TLS is opened, each of which takes two handshakes and about 4 ms.
	handshakeRate, handshakeBurst = 20, 200
	// A step is the reading of a line of HTTP, of a further KiB of that line, of a record of TLS or of a part of a frame of
	// HTTP/2. With one write, a program can give the agent thousands of them.
	stepRate = 10_000
)

// hostRate is how many connections per second all tasks of an owner may make to one host. The machine has 28,000 ports for
// each host, and a closed connection keeps its own for a minute. The agent and other owners may need that host too.
const hostRate = 300

// spender waits until a task may take a number of steps. It fails when their connection is to end.
type spender func(steps int) error

type ownerAndHost struct {
	owner string
	host  netip.AddrPort // zero for the owner's steps, and only a port for its handshakes
}

// ownerPaces holds the rates that all tasks of an owner share. It remembers only the recently used ones, among
// which a busy one always is.
type ownerPaces struct {
	recent *lru.Cache[ownerAndHost, *rate.Limiter]
}

func newOwnerPaces() ownerPaces {
	recent, _ := lru.New[ownerAndHost, *rate.Limiter](1 << 14) // it fails only for a size of 0
	return ownerPaces{recent}
}

func (p ownerPaces) of(key ownerAndHost, perSecond int) *rate.Limiter {
	pace, ok := p.recent.Get(key)
	if !ok {
		pace = rate.NewLimiter(rate.Limit(perSecond), 2*maxConnections)
		p.recent.Add(key, pace)
	}
	return pace
}

// awaitDial returns when the owner may make a connection, or with an error when ctx ends.
func (p ownerPaces) awaitDial(ctx context.Context, owner string, host netip.AddrPort) error {
	return p.of(ownerAndHost{owner, host}, hostRate).Wait(ctx)
}

// awaitSteps is like awaitDial. An owner has the rate of one task for each core, and at least that of two.
func (p ownerPaces) awaitSteps(ctx context.Context, owner string, steps int) error {
	return p.of(ownerAndHost{owner: owner}, stepRate*max(2, runtime.NumCPU())).WaitN(ctx, steps)
}

// awaitHandshake is like awaitSteps.
func (p ownerPaces) awaitHandshake(ctx context.Context, owner string) error {
	return p.of(ownerAndHost{owner, netip.AddrPortFrom(netip.Addr{}, hostlist.PortHTTPS)}, handshakeRate*max(2, runtime.NumCPU())).Wait(ctx)
}
