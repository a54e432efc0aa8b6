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

// dialTimeout is how long a host may take to accept a connection. If it has further addresses, the next
// one is tried after nextAddressAfter.
const dialTimeout, nextAddressAfter = 30 * time.Second, 2 * time.Second

// dialCheck is the interval at which a dial checks whether its program has given up.
const dialCheck = 1500 * time.Millisecond

// dialer makes the outgoing connections of one task.
type dialer struct {
	service       *Service
	owner         string
	policy        *policy
	names         *names
	wide          share
	steps         *rate.Limiter
	responseSteps *rate.Limiter
	handshakes    *rate.Limiter
}

// spend waits until both the task and its owner may take a number of steps.
func (d *dialer) spend(ctx context.Context, steps int) error {
	if err := d.steps.WaitN(ctx, steps); err != nil {
		return err
	}
	return d.service.paces.awaitSteps(ctx, d.owner, steps)
}

// spendOnResponse is the spender for reading responses. It fails instead of slowing a download, whose rest is then copied unread.
func (d *dialer) spendOnResponse(steps int) error {
	if !d.responseSteps.AllowN(time.Now(), steps) {
		return errLastResponse
	}
	return nil
}

// addressesOf returns the addresses to try for a target. For a name they are only those that the agent has resolved
// itself, because a program can claim any name for any address.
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
		// Here the name was recalled from the address. If the name has moved since, the program still means that server.
		if all = d.names.last(t.name).addresses; !slices.Contains(all, asked) {
			return []netip.Addr{asked}, nil
		}
	}
	first := max(0, slices.Index(all, asked))
	return slices.Concat(all[first:], all[:first]), err
}

// connect makes the counterpart of a program's connection, if the list allows its target.
func (d *dialer) connect(ctx context.Context, inner *side, t target) (*upstream, error) {
	addresses, err := d.addressesOf(ctx, t)
	if err != nil {
		return nil, err
	}
	return d.dialFirst(ctx, inner, t, addresses)
}

// connectByName is like connect for a connection whose TLS the agent makes. It waits for the task's turn to make a handshake. It
// ignores the address that the program has asked for, and so also works if the list allows the name only with the entry *.
func (d *dialer) connectByName(ctx context.Context, inner *side, t target) (*upstream, error) {
	addresses, err := d.names.resolve(ctx, t.name)
	if err == nil {
		err = d.handshakes.Wait(ctx)
	}
	if err == nil {
		err = d.service.paces.awaitHandshake(ctx, d.owner)
	}
	if err != nil {
		return nil, err
	}
	return d.dialFirst(ctx, inner, t, addresses)
}

// dialFirst connects to the first of a target's addresses that accepts. There must be at least one.
func (d *dialer) dialFirst(ctx context.Context, inner *side, t target, addresses []netip.Addr) (u *upstream, err error) {
	host := cmp.Or(t.name, d.names.recall(t.at), t.at.Addr().String())
	end := d.policy.beginTry(fmt.Sprintf("%s:%d", host, t.at.Port()), task.HostTimedOut)
	for i, addr := range addresses {
		timeout := nextAddressAfter
		if i == len(addresses)-1 {
			timeout = dialTimeout
		}
		if u, err = d.dial(ctx, inner, target{t.name, netip.AddrPortFrom(addr, t.at.Port())}, timeout); err == nil {
			break
		}
	}
	end(err)
	return u, err
}

// dial is the only place where a connection leaves the machine for a task.
func (d *dialer) dial(ctx context.Context, inner *side, t target, timeout time.Duration) (_ *upstream, err error) {
	if err := d.service.paces.awaitDial(ctx, d.owner, t.at); err != nil {
		return nil, err
	}
	if !d.service.cfg.Permits(t.at.Addr()) {
		return nil, d.policy.refuse(t.String(), task.HostDenied)
	}
	if !t.allowedBy(d.policy.current()) {
		return nil, d.policy.refuse(t.String(), task.HostNotListed)
	}
	u := &upstream{dialer: d, target: t, inner: inner, wide: d.wide.take()}
	dialing, giveUp := context.WithCancel(ctx)
	defer giveUp()
	defer watch(dialCheck, inner.hasGivenUp, giveUp)()
	outer, err := d.service.dial(dialing, &net.Dialer{Timeout: timeout, Control: func(_, _ string, raw syscall.RawConn) error {
		return control(raw, func(fd int) error { return setOptions(fd, u.wide) })
	}}, t.at)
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
