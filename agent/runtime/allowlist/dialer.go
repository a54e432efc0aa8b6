package allowlist

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"ecs/internal/hostlist"
	"ecs/internal/task"
)

const (
	// dialTimeout is how long the agent waits for a connection when the host has no further address to try.
	dialTimeout = 30 * time.Second
	// nextAddressAfter is how long the agent waits for a connection to one address of a host before it tries the next.
	nextAddressAfter = 2 * time.Second
)

// dialCheckInterval is how often the agent checks, during a dial, whether the task's program has given up.
const dialCheckInterval = 1500 * time.Millisecond

// dialer makes the outgoing connections of one task.
type dialer struct {
	service       *Service
	owner         string
	policy        *policy
	dnsCache      *dnsCache
	largeBuffers  share
	steps         *rate.Limiter
	responseSteps *rate.Limiter
	handshakes    *rate.Limiter
}

// throttle limits how fast the proxy parses a task's traffic. It waits until the rate limits of both the task and its
// owner allow the given number of steps. A step is a small unit of parsing work, such as reading one line of HTTP or
// one TLS record (see parseStepRate).
func (d *dialer) throttle(ctx context.Context, steps int) error {
	if err := d.steps.WaitN(ctx, steps); err != nil {
		return err
	}
	return d.service.limiters.awaitSteps(ctx, d.owner, steps)
}

// chargeResponseSteps applies the task's rate limit on the work of parsing responses. The work is measured in steps,
// and one line of HTTP is about one step. If the given steps exceed the limit, it returns an error instead of waiting,
// so that it never slows a download. The proxy then forwards the rest of the host's data without parsing it.
func (d *dialer) chargeResponseSteps(steps int) error {
	if !d.responseSteps.AllowN(time.Now(), steps) {
		return errCannotSwitchHost
	}
	return nil
}

// addressesOf returns the IP addresses at which to try to reach a target. If the target has a host name, the addresses
// come only from the agent's own DNS lookups. The destination IP that the program has chosen is not trusted, because a
// program could connect to any IP and claim an allowed host name there.
func (d *dialer) addressesOf(ctx context.Context, t target) (all []netip.Addr, err error) {
	dialedIP := t.at.Addr()
	switch {
	case t.name == "":
		return []netip.Addr{dialedIP}, nil
	case !d.policy.current().AllowsName(t.name, t.at.Port()):
		return nil, d.policy.refuse(t.String(), task.HostNotListed)
	case hostlist.IsWebPort(t.at.Port()):
		all, err = d.dnsCache.resolve(ctx, t.name)
	default:
		// On ports other than 80 and 443, the proxy reads no host name from the traffic. It has found t.name by looking
		// up dialedIP in the agent's DNS cache. So the agent itself has once resolved t.name to dialedIP, and the
		// address can be trusted. The agent dials it even if the name no longer resolves to it, because that is the
		// server that the program wants.
		all = d.dnsCache.cached(t.name).addresses
		if !slices.Contains(all, dialedIP) {
			return []netip.Addr{dialedIP}, nil
		}
	}
	first := max(0, slices.Index(all, dialedIP))
	return slices.Concat(all[first:], all[:first]), err
}

// connect opens a connection to the target t, if the allowlist allows it. programConn is the connection from the task's
// program to the proxy. If the program gives up on that connection, connect stops dialing.
func (d *dialer) connect(ctx context.Context, programConn *side, t target) (*upstream, error) {
	addresses, err := d.addressesOf(ctx, t)
	if err != nil {
		return nil, err
	}
	return d.dialFirst(ctx, programConn, t, addresses)
}

// connectByName connects to the remote host for a TLS connection that the agent decrypts. It first waits until the rate
// limits allow another TLS handshake. It differs from connect in two ways:
//   - It always looks up the host name, and ignores the IP address that the program has dialed.
//   - The host name need not be on the allowlist. It is enough that the host's IP address is allowed, by a
//     subnet or by the entry "*". The allowlist is still checked before each address is dialed.
func (d *dialer) connectByName(ctx context.Context, programConn *side, t target) (*upstream, error) {
	addresses, err := d.dnsCache.resolve(ctx, t.name)
	if err == nil {
		err = d.handshakes.Wait(ctx)
	}
	if err == nil {
		err = d.service.limiters.awaitHandshake(ctx, d.owner)
	}
	if err != nil {
		return nil, err
	}
	return d.dialFirst(ctx, programConn, t, addresses)
}

// dialFirst tries the addresses in order, and returns the first connection that succeeds. addresses must not be empty.
func (d *dialer) dialFirst(
	ctx context.Context, programConn *side, t target, addresses []netip.Addr,
) (u *upstream, err error) {
	host := cmp.Or(t.name, d.dnsCache.nameOf(t.at), t.at.Addr().String())
	end := d.policy.trackPending(fmt.Sprintf("%s:%d", host, t.at.Port()), task.HostTimedOut)
	for i, addr := range addresses {
		timeout := nextAddressAfter
		if i == len(addresses)-1 {
			timeout = dialTimeout
		}
		u, err = d.dial(ctx, programConn, target{t.name, netip.AddrPortFrom(addr, t.at.Port())}, timeout)
		if err == nil {
			break
		}
	}
	end(err)
	return u, err
}

// dial connects to one address, if the node's rules and the task's allowlist both allow it. Every outgoing connection
// that this package makes for a task goes through dial.
func (d *dialer) dial(ctx context.Context, programConn *side, t target, limit time.Duration) (_ *upstream, err error) {
	if err := d.service.limiters.awaitDial(ctx, d.owner, t.at); err != nil {
		return nil, err
	}
	if reason := d.service.cfg.Refusal(t.at.Addr()); reason != "" {
		return nil, d.policy.refuse(t.String(), reason)
	}
	if !t.allowedBy(d.policy.current()) {
		return nil, d.policy.refuse(t.String(), task.HostNotListed)
	}
	u := &upstream{dialer: d, target: t, programConn: programConn, largeBuffer: d.largeBuffers.take()}
	dialing, giveUp := context.WithCancel(ctx)
	defer giveUp()
	stopWatching := watch(dialCheckInterval, programConn.peerHasGivenUp, giveUp)
	defer stopWatching()
	netDialer := &net.Dialer{
		Timeout: limit,
		Control: func(_, _ string, raw syscall.RawConn) error {
			return control(raw, func(fd int) error { return setOptions(fd, u.largeBuffer) })
		},
	}
	hostConn, err := d.service.dial(dialing, netDialer, t.at)
	if err == nil {
		u.hostConn = &side{TCPConn: hostConn, isWebPort: programConn.isWebPort}
		u.unwatch = context.AfterFunc(ctx, func() { u.hostConn.Close() })
		if d.policy.admit(u) {
			return u, nil
		}
		err = d.policy.refuse(t.String(), task.HostNotListed)
	}
	u.close()
	return nil, err
}
