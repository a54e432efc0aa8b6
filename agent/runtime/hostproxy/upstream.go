package hostproxy

import (
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ecs/internal/task"
)

// dialTimeout is how long a host may take to accept a connection. If it has further addresses, the next
// one is tried after nextAddressAfter.
const dialTimeout, nextAddressAfter = 30 * time.Second, 4 * time.Second

// dialer makes the outgoing connections of one task.
type dialer struct {
	service *Service
	owner   string
	policy  *policy
	names   *names
	wide    share
}

// connect makes the counterpart of a program's connection, if the list allows its target. For a name it uses
// only the addresses that it has resolved itself, because the program can claim any name for any address.
func (d *dialer) connect(ctx context.Context, inner *net.TCPConn, t target) (u *upstream, err error) {
	addresses := []netip.Addr{t.at.Addr()}
	if t.name != "" {
		if !d.policy.current().AllowsName(t.name, t.at.Port()) {
			return nil, d.policy.refuse(t.String(), task.HostNotListed)
		}
		if addresses, err = d.names.resolve(ctx, t.name); err != nil {
			return nil, err
		}
		chosen := max(0, slices.Index(addresses, t.at.Addr()))
		addresses = slices.Concat(addresses[chosen:], addresses[:chosen])
	}
	for i, addr := range addresses {
		timeout := nextAddressAfter
		if i == len(addresses)-1 {
			timeout = dialTimeout
		}
		if u, err = d.dial(ctx, inner, target{t.name, netip.AddrPortFrom(addr, t.at.Port())}, timeout); err == nil {
			break
		}
	}
	return u, err
}

// dial is the only place where a connection leaves the machine for a task.
func (d *dialer) dial(ctx context.Context, inner *net.TCPConn, t target, timeout time.Duration) (_ *upstream, err error) {
	if err := d.service.paces.await(ctx, d.owner, t.at); err != nil {
		return nil, err
	}
	if !d.service.cfg.Permits(t.at.Addr()) {
		return nil, d.policy.refuse(t.String(), task.HostDenied)
	}
	if !t.allowedBy(d.policy.current()) {
		return nil, d.policy.refuse(t.String(), task.HostNotListed)
	}
	u := &upstream{dialer: d, target: t, inner: inner, wide: d.wide.take()}
	u.outer, err = d.service.dial(ctx, &net.Dialer{Timeout: timeout, Control: func(_, _ string, raw syscall.RawConn) error {
		return control(raw, func(fd int) error { return setOptions(fd, u.wide) })
	}}, t.at)
	if err == nil {
		u.unwatch = context.AfterFunc(ctx, func() { u.outer.Close() })
		if d.policy.admit(u) {
			return u, nil
		}
		err = d.policy.refuse(t.String(), task.HostNotListed)
	}
	u.close()
	return nil, err
}

// upstream is the agent's connection to a host on behalf of a program's connection. Its user copies the
// program's data to the host, and a goroutine of its own copies the answers.
type upstream struct {
	dialer       *dialer
	target       target
	inner, outer *net.TCPConn // to the program, and to the host
	wide         bool         // see maxWide
	unwatch      func() bool

	receiving  sync.WaitGroup
	receiveErr error       // valid after receiving
	retired    atomic.Bool // the program's connection outlives this one
}

// startReceiving begins to copy the host's data to the program.
func (u *upstream) startReceiving() {
	u.receiving.Go(func() {
		if _, u.receiveErr = io.Copy(u.inner, u.outer); !u.retired.Load() {
			passEnd(u.inner, u.outer, u.receiveErr)
		}
	})
}

// passEnd tells one side how the other has stopped sending. err is the result of the copy.
func passEnd(to, from *net.TCPConn, err error) {
	switch {
	case err == nil:
		_ = to.CloseWrite() // if it fails, the copy in the other direction does too
	case isClosed(to):
		// That side may have sent its reason before it went away, which the other copy still delivers.
		_ = from.SetWriteDeadline(time.Now().Add(flushTimeout))
	default:
		flush(to)
		to.Close()
		from.Close()
	}
}

// endSending is called when the program has stopped sending, with the result of the copy.
func (u *upstream) endSending(err error) {
	if err == nil {
		_ = u.outer.SetLinger(-1) // the data is complete, and should arrive even if the task ends now
	}
	passEnd(u.outer, u.inner, err)
}

// finish waits for the rest of the host's data after endSending, and closes the connection.
func (u *upstream) finish(sendErr error) {
	if sendErr == nil {
		// If the program has closed its socket for good, keep-alives find that out, also if the host stays silent.
		awaitClosed(u.inner)
		flush(u.outer)
		u.outer.Close()
	}
	u.receiving.Wait()
	flush(u.inner)
	u.close()
}

// retire closes the connection between two HTTP requests. After an error the program may have got a part of an answer.
func (u *upstream) retire() error {
	u.retired.Store(true)
	_, _ = u.outer.CloseWrite(), u.outer.SetReadDeadline(time.Now().Add(flushTimeout)) // the copy reports errors
	u.receiving.Wait()
	u.close()
	return u.receiveErr
}

// reset ends both connections at once, and discards what has not been sent yet.
func (u *upstream) reset() {
	_ = u.outer.SetLinger(0) // it fails if the socket is closed already
	u.outer.Close()
	u.inner.Close()
}

func (u *upstream) close() {
	if u.outer != nil {
		u.unwatch()
		u.outer.Close()
	}
	if u.wide {
		u.dialer.wide.release()
	}
	u.dialer.policy.forget(u)
}
