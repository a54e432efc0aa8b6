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

// origin makes the connections to the host of one opened connection. It goes only to addresses that the agent has resolved
// itself, and sends nothing before it has verified the server's certificate.
type origin struct {
	*connection
	life context.Context // it ends with the program's connection
	name string
	work gate // the requests, and the connections to the host

	// One connection to the host and one HTTP/2 request do not count towards the task's limit. These say whether each of the two is in use.
	oneConnection, oneStream atomic.Bool

	protocols []string                 // that the program and the agent both speak
	unused    atomic.Pointer[tls.Conn] // the connection that agree has made
}

// connect returns a new connection to the host, which ends with o.life at the latest. The task pays for its handshakes in advance.
func (o *origin) connect() (_ net.Conn, err error) {
	if !o.work.enter() {
		return nil, net.ErrClosed
	}
	free, err := o.takeSlot(&o.oneConnection)
	if err != nil {
		o.work.leave()
		return nil, err
	}
	release := func() { free(); o.work.leave() }
	u, err := o.connectByName(o.life, o.inner, target{o.name, o.to})
	if err != nil {
		release()
		return nil, err
	}
	_ = u.outer.SetLinger(-1) // TLS shows whether the data is complete, and a reset would only fill the server's log
	conn := &metered{Conn: u.outer, spend: o.spend}
	ended := sync.OnceFunc(func() { u.close(); release() })
	unwatch := context.AfterFunc(o.life, ended)
	conn.closed = func() { unwatch(); ended() }
	return conn, nil
}

// takeSlot counts a connection to the host or an HTTP/2 request towards the task's limit, unless one says that the free slot is unused.
func (o *origin) takeSlot(one *atomic.Bool) (release func(), _ error) {
	switch {
	case one.CompareAndSwap(false, true):
		return func() { one.Store(false) }, nil
	case o.connections.take():
		return o.connections.release, nil
	}
	return nil, o.policy.refuse(o.name, task.HostTooManyConnections)
}

// secure verifies the server of a connection, and closes the connection if that fails.
func (o *origin) secure(plain net.Conn) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(o.life, dialTimeout)
	defer cancel()
	conn := tls.Client(plain, &tls.Config{ServerName: o.name, RootCAs: o.service.roots(), NextProtos: o.protocols})
	err := conn.HandshakeContext(ctx)
	if err == nil {
		return conn, nil
	}
	plain.Close()
	if unverified, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		_ = o.policy.refuse(o.name, task.HostBadCertificate)
		err = fmt.Errorf("the node could not verify the server's certificate (%w); an operator can add a private authority with the agent's setting hosts_ca_file", unverified.Err)
	}
	return nil, err
}

// agree secures the first connection, and returns those of the program's protocols that the server speaks. If that fails, the
// program's requests try again, and their responses can tell it the reason.
func (o *origin) agree(first net.Conn, offered []string) []string {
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

// dialTLS is for an http.Transport.
func (o *origin) dialTLS(context.Context, string, string) (net.Conn, error) {
	if conn := o.unused.Swap(nil); conn != nil {
		if !conn.NetConn().(*metered).Conn.(*side).hasGivenUp() { // a server does not wait long for the first request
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

// gate counts work that goroutines of net/http begin, which they can do even after their connection has ended.
type gate struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// enter reports whether the work may begin. If so, the caller must call leave at its end.
func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.running.Add(1)
	}
	return !g.closed
}

func (g *gate) leave() { g.running.Done() }

// await lets no more work begin, and returns when all has ended.
func (g *gate) await() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.running.Wait()
}
