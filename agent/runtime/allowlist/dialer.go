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
	// dialTimeout is how long the agent waits for a host to accept a connection if the host has no further address to
	// try.
	dialTimeout = 30 * time.Second
	// nextAddressAfter is how long the agent waits for a host to accept a connection before it tries the host's next
	// address.
	nextAddressAfter = 2 * time.Second
)

// dialCheck is how often the agent, while it connects to a host, checks whether the task's program has given up.
const dialCheck = 1500 * time.Millisecond

// dialer makes the outgoing connections of one task.
type dialer struct {
	service       *Service
	owner         string
	policy        *policy
	names         *names
	largeBuffers  share
	steps         *rate.Limiter
	responseSteps *rate.Limiter
	handshakes    *rate.Limiter
}

// spend waits until the rate limits of the task and of its owner both allow the given number of steps. A step is a unit
// of parsing work, such as reading one line of HTTP or one TLS record.
func (d *dialer) spend(ctx context.Context, steps int) error {
	if err := d.steps.WaitN(ctx, steps); err != nil {
		return err
	}
	return d.service.limiters.awaitSteps(ctx, d.owner, steps)
}

// spendOnResponse counts the work of parsing a host's response against the task's rate limit. One step is a unit of
// that work, such as reading one line of HTTP. If the limit is reached, spendOnResponse returns an error instead of
// waiting, so that it never slows a download. The proxy then forwards the rest of the host's data without parsing it.
func (d *dialer) spendOnResponse(steps int) error {
	if !d.responseSteps.AllowN(time.Now(), steps) {
		return errLastResponse
	}
	return nil
}

// addressesOf returns the IP addresses at which to try to reach a target. If the target has a host name, the addresses
// come only from the agent's own DNS lookups. The destination IP that the program has chosen is not trusted, because a
// program could connect to any IP and claim an allowed host name there.
func (d *dialer) addressesOf(ctx context.Context, t target) (all []netip.Addr, err error) {
	asked := t.at.Addr()
	switch {
	case t.name == "":
		return []netip.Addr{asked}, nil
	case !d.policy.current().AllowsName(t.name, t.at.Port()):
		return nil, d.policy.refuse(t.String(), task.HostNotListed)
	case hostlist.IsWebPort(t.at.Port()):
		all, err = d.names.resolve(ctx, t.name)
	default:
		// On ports other than 80 and 443, the connection itself carries no host name. t.name is set because the agent
		// has earlier resolved that name to the destination IP (asked), so this IP can be trusted. It is used even if
		// the name no longer resolves to it, because it is the server that the program wants.
		all = d.names.last(t.name).addresses
		if !slices.Contains(all, asked) {
			return []netip.Addr{asked}, nil
		}
	}
	first := max(0, slices.Index(all, asked))
	return slices.Concat(all[first:], all[:first]), err
}

// connect opens a connection to the target, if the allowlist allows it. The argument inner is the connection that the
// task's program has made to the proxy in order to reach that target.
func (d *dialer) connect(ctx context.Context, inner *side, t target) (*upstream, error) {
	addresses, err := d.addressesOf(ctx, t)
	if err != nil {
		return nil, err
	}
	return d.dialFirst(ctx, inner, t, addresses)
}

// connectByName connects to a host for which the agent decrypts the program's TLS traffic in order to add secret
// headers. It first waits until the rate limits allow another TLS handshake.
//
// Unlike connect, it always looks up the host name and ignores the destination IP that the program has chosen. It also
// accepts a host name that is not on the allowlist, if the list allows the host's IP address, for example with the
// wildcard "*". The method dial checks each address against the list.
func (d *dialer) connectByName(ctx context.Context, inner *side, t target) (*upstream, error) {
	addresses, err := d.names.resolve(ctx, t.name)
	if err == nil {
		err = d.handshakes.Wait(ctx)
	}
	if err == nil {
		err = d.service.limiters.awaitHandshake(ctx, d.owner)
	}
	if err != nil {
		return nil, err
	}
	return d.dialFirst(ctx, inner, t, addresses)
}

// dialFirst tries the addresses in order, and returns the first connection that succeeds. addresses must not be empty.
func (d *dialer) dialFirst(
	ctx context.Context, inner *side, t target, addresses []netip.Addr,
) (u *upstream, err error) {
	host := cmp.Or(t.name, d.names.nameOf(t.at), t.at.Addr().String())
	end := d.policy.beginTry(fmt.Sprintf("%s:%d", host, t.at.Port()), task.HostTimedOut)
	for i, addr := range addresses {
		timeout := nextAddressAfter
		if i == len(addresses)-1 {
			timeout = dialTimeout
		}
		u, err = d.dial(ctx, inner, target{t.name, netip.AddrPortFrom(addr, t.at.Port())}, timeout)
		if err == nil {
			break
		}
	}
	end(err)
	return u, err
}

// dial connects to one address, if the node's rules and the task's allowlist both allow it. Every outgoing connection
// that this package makes for a task goes through dial.
func (d *dialer) dial(ctx context.Context, inner *side, t target, timeout time.Duration) (_ *upstream, err error) {
	if err := d.service.limiters.awaitDial(ctx, d.owner, t.at); err != nil {
		return nil, err
	}
	if !d.service.cfg.Permits(t.at.Addr()) {
		return nil, d.policy.refuse(t.String(), task.HostDenied)
	}
	if !t.allowedBy(d.policy.current()) {
		return nil, d.policy.refuse(t.String(), task.HostNotListed)
	}
	u := &upstream{dialer: d, target: t, inner: inner, largeBuffer: d.largeBuffers.take()}
	dialing, giveUp := context.WithCancel(ctx)
	defer giveUp()
	stopWatching := watch(dialCheck, inner.hasGivenUp, giveUp)
	defer stopWatching()
	netDialer := &net.Dialer{
		Timeout: timeout,
		Control: func(_, _ string, raw syscall.RawConn) error {
			return control(raw, func(fd int) error { return setOptions(fd, u.largeBuffer) })
		},
	}
	outer, err := d.service.dial(dialing, netDialer, t.at)
	if err == nil {
		u.outer = &side{TCPConn: outer, web: inner.web}
		u.unwatch = context.AfterFunc(ctx, func() { u.outer.Close() })
		if d.policy.admit(u) {
			return u, nil
		}
		err = d.policy.refuse(t.String(), task.HostNotListed)
	}
	u.close()
	return nil, err
}
