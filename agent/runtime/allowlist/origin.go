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

// origin connects to the real server when the agent intercepts a program's TLS connection. Each intercepted connection
// has its own origin. An origin connects only to addresses that the agent has resolved itself, and sends no request
// before it has verified the server's certificate.
type origin struct {
	*connection
	lifetime context.Context // This context ends when the program's connection ends.
	name     string
	work     workGroup // work tracks running requests and open host connections, so that cleanup can wait for them.

	// The first connection to the host and the first HTTP/2 stream are free: they do not count against the task's
	// connection limit, because the program's connection already does. These flags are true while the free connection
	// or the free stream exists.
	freeConnInUse, freeStreamInUse atomic.Bool

	// protocols lists the HTTP versions (as TLS ALPN names) that both the program and the agent support.
	protocols []string
	// firstConn holds the first TLS connection to the host, which is opened in advance to learn the host's HTTP
	// version. The first request takes the connection from here, and firstConn is nil afterwards.
	firstConn atomic.Pointer[tls.Conn]
}

// connect returns a new TCP connection to the host. The connection is closed at the latest when o.lifetime ends. A TLS
// handshake will follow, so connect first waits until the rate limit for handshakes allows another one.
func (o *origin) connect() (_ net.Conn, err error) {
	if !o.work.enter() {
		return nil, net.ErrClosed
	}
	releaseSlot, err := o.takeConnectionSlot(&o.freeConnInUse)
	if err != nil {
		o.work.leave()
		return nil, err
	}
	release := func() {
		releaseSlot()
		o.work.leave()
	}
	u, err := o.connectByName(o.lifetime, o.programConn, target{o.name, o.to})
	if err != nil {
		release()
		return nil, err
	}
	// The proxy normally closes sockets with a TCP reset, so that the peer can't mistake truncated data for complete
	// data. TLS detects truncation by itself, so this socket is closed in the ordinary way. A reset would only clutter
	// the server's log.
	_ = u.hostConn.SetLinger(-1)
	conn := &metered{Conn: u.hostConn, throttle: o.throttle}
	ended := sync.OnceFunc(func() {
		u.close()
		release()
	})
	unwatch := context.AfterFunc(o.lifetime, ended)
	conn.onClose = func() {
		unwatch()
		ended()
	}
	return conn, nil
}

// takeConnectionSlot counts a new connection to the host, or a new HTTP/2 stream, against the task's connection limit.
// It fails if the limit is reached.
//
// One connection and one stream at a time are exempt from the limit. freeInUse points to the flag that says whether the
// exemption is taken. Pass &o.freeConnInUse for a connection, and &o.freeStreamInUse for a stream.
func (o *origin) takeConnectionSlot(freeInUse *atomic.Bool) (release func(), _ error) {
	switch {
	case freeInUse.CompareAndSwap(false, true):
		return func() { freeInUse.Store(false) }, nil
	case o.connections.take():
		return o.connections.release, nil
	}
	return nil, o.policy.refuse(o.name, task.HostTooManyConnections)
}

// handshake performs the TLS handshake with the host and verifies the host's certificate. It closes the connection if
// that fails.
func (o *origin) handshake(plain net.Conn) (*tls.Conn, error) {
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

// negotiate performs the TLS handshake on the first connection to the host. offered lists the HTTP versions that the
// program supports, and negotiate returns the version that the host has chosen.
//
// If the handshake fails, negotiate returns all offered versions, so that the program can still send requests. Each
// request then retries the handshake, and the program learns the reason for the failure from an HTTP response.
func (o *origin) negotiate(first net.Conn, offered []string) []string {
	o.protocols = offered
	conn, err := o.handshake(first)
	if err != nil {
		return offered
	}
	o.firstConn.Store(conn)
	if chosen := conn.ConnectionState().NegotiatedProtocol; chosen != "" {
		return []string{chosen}
	}
	return nil
}

// dialTLS returns a TLS connection to the host. The http.Transport that forwards the program's requests calls it.
func (o *origin) dialTLS(context.Context, string, string) (net.Conn, error) {
	if conn := o.firstConn.Swap(nil); conn != nil {
		// This connection was opened in advance and has carried no request yet. The server may have closed it
		// meanwhile, because servers do not wait long for the first request.
		hostConn := conn.NetConn().(*metered).Conn.(*side)
		if !hostConn.peerHasGivenUp() {
			return conn, nil
		}
		conn.Close()
	}
	plain, err := o.connect()
	if err != nil {
		return nil, err
	}
	conn, err := o.handshake(plain)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// workGroup is like a sync.WaitGroup that can refuse new work. It is needed because goroutines of net/http may start a
// request or a dial even after the program's connection has ended.
type workGroup struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// enter reports whether new work may begin. If so, the caller must call leave when the work has ended.
func (g *workGroup) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.running.Add(1)
	}
	return !g.closed
}

func (g *workGroup) leave() { g.running.Done() }

// closeAndWait refuses all new work, and returns when the running work has ended.
func (g *workGroup) closeAndWait() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.running.Wait()
}
