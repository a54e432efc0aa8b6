package allowlist

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"ecs/internal/task"
)

// origin connects to the host on behalf of one intercepted connection. It connects only to addresses that the agent has
// resolved itself, and sends no request before it has verified the server's certificate.
type origin struct {
	*connection
	lifetime context.Context // This context ends when the program's connection ends.
	name     string
	work     gate // work counts the running requests and the connections to the host.

	// One connection to the host and one HTTP/2 stream are free: they do not count towards the task's connection limit.
	// These flags say whether the free connection and the free stream are in use.
	oneConnection, oneStream atomic.Bool

	// protocols are the application protocols that both the program and the agent support.
	protocols []string
	// unused holds the connection that negotiate has secured, until dialTLS takes it.
	unused atomic.Pointer[tls.Conn]
}

// connect returns a new TCP connection to the host, which is closed at the latest when o.lifetime ends. The TLS
// handshakes that follow are counted towards the task's rate limit in advance.
func (o *origin) connect() (_ net.Conn, err error) {
	if !o.work.enter() {
		return nil, net.ErrClosed
	}
	free, err := o.takeSlot(&o.oneConnection)
	if err != nil {
		o.work.leave()
		return nil, err
	}
	release := func() {
		free()
		o.work.leave()
	}
	u, err := o.connectByName(o.lifetime, o.inner, target{o.name, o.to})
	if err != nil {
		release()
		return nil, err
	}
	// Closing this socket need not reset the connection, because TLS itself shows whether the data is complete. A reset
	// would only fill the server's log.
	_ = u.outer.SetLinger(-1)
	conn := &metered{Conn: u.outer, spend: o.spend}
	ended := sync.OnceFunc(func() {
		u.close()
		release()
	})
	unwatch := context.AfterFunc(o.lifetime, ended)
	conn.closed = func() {
		unwatch()
		ended()
	}
	return conn, nil
}

// takeSlot takes a slot for a connection to the host or for an HTTP/2 stream. It takes the free slot if freeInUse is
// false. Otherwise the slot counts towards the task's connection limit.
func (o *origin) takeSlot(freeInUse *atomic.Bool) (release func(), _ error) {
	switch {
	case freeInUse.CompareAndSwap(false, true):
		return func() { freeInUse.Store(false) }, nil
	case o.connections.take():
		return o.connections.release, nil
	}
	return nil, o.policy.refuse(o.name, task.HostTooManyConnections)
}

// secure performs the TLS handshake with the host, which verifies the server's certificate. It closes the connection if
// the handshake fails.
func (o *origin) secure(plain net.Conn) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(o.lifetime, dialTimeout)
	defer cancel()
	conn := tls.Client(plain, &tls.Config{ServerName: o.name, RootCAs: o.service.roots(), NextProtos: o.protocols})
	err := conn.HandshakeContext(ctx)
	if err == nil {
		return conn, nil
	}
	plain.Close()
	if unverified, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		_ = o.policy.refuse(o.name, task.HostBadCertificate)
		err = fmt.Errorf("the node could not verify the server's certificate (%w); "+
			"an operator can add a private authority with the agent's setting hosts_ca_file", unverified.Err)
	}
	return nil, err
}

// negotiate secures the first connection to the host, and returns the protocol that the server has chosen from those
// that the program has offered. If the handshake fails, negotiate returns all offered protocols. Each request of the
// program then retries the handshake, so that the program learns the reason from an HTTP response.
func (o *origin) negotiate(first net.Conn, offered []string) []string {
	o.protocols = offered
	conn, err := o.secure(first)
	if err != nil {
		return offered
	}
	o.unused.Store(conn)
	if chosen := conn.ConnectionState().NegotiatedProtocol; chosen != "" {
		return []string{chosen}
	}
	return nil
}

// dialTLS is the DialTLSContext function of the forwarder's http.Transport.
func (o *origin) dialTLS(context.Context, string, string) (net.Conn, error) {
	if conn := o.unused.Swap(nil); conn != nil {
		// The server may have closed the unused connection, because servers do not wait long for the first request.
		outer := conn.NetConn().(*metered).Conn.(*side)
		if !outer.hasGivenUp() {
			return conn, nil
		}
		conn.Close()
	}
	plain, err := o.connect()
	if err != nil {
		return nil, err
	}
	conn, err := o.secure(plain)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// gate counts the work that goroutines of net/http begin. Unlike a WaitGroup it can refuse new work, because those
// goroutines may begin work even after their connection has ended.
type gate struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// enter reports whether new work may begin. If so, the caller must call leave when the work has ended.
func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.running.Add(1)
	}
	return !g.closed
}

func (g *gate) leave() { g.running.Done() }

// await refuses all new work, and returns when the running work has ended.
func (g *gate) await() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.running.Wait()
}
