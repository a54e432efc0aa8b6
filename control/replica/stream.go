package replica

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"ecs/control/limit/connlimit"
)

// StreamLayer is the network that Raft uses: a listener and a dial function.
type StreamLayer = raft.StreamLayer

const (
	// handshakeWithin limits the time for a TLS handshake.
	handshakeWithin = 5 * time.Second
	// maxUnauthenticated limits the inbound connections before their handshake is
	// complete. At the limit, a new one closes the oldest. A peer's handshake takes
	// milliseconds, so that clients which only hold connections do not lock peers out.
	maxUnauthenticated = 256
)

// NewStream returns a stream layer with a listener and a dial function. addr is the
// address that peers dial. Close also closes all open connections, because Raft does not.
func NewStream(l net.Listener, addr string, dial func(ctx context.Context, addr string) (net.Conn, error)) StreamLayer {
	ctx, cancel := context.WithCancel(context.Background())
	return &stream{listener: l, addr: streamAddr(addr), dial: dial, ctx: ctx, cancel: cancel, conns: make(map[*streamConn]struct{}),
		unauthenticated: connlimit.New(maxUnauthenticated)}
}

// NewTLSStream is NewStream with TLS for inbound connections. dial must return
// connections after their TLS handshake.
func NewTLSStream(l net.Listener, addr string, server *tls.Config, dial func(ctx context.Context, addr string) (net.Conn, error)) StreamLayer {
	s := NewStream(l, addr, dial).(*stream)
	s.tls = server
	return s
}

type stream struct {
	listener net.Listener
	addr     streamAddr
	dial     func(ctx context.Context, addr string) (net.Conn, error)
	tls      *tls.Config // nil: no TLS

	// ctx ends dials in progress on Close; Raft passes no context to Dial.
	ctx    context.Context
	cancel context.CancelFunc

	mu     sync.Mutex
	closed bool
	conns  map[*streamConn]struct{}
	// unauthenticated are the conns whose handshake is not complete.
	unauthenticated *connlimit.Set
}

// Accept implements net.Listener. The TLS handshake happens at the connection's first
// read, so that slow clients do not block others.
func (s *stream) Accept() (net.Conn, error) {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &streamConn{Conn: conn, stream: s}
		if s.tls != nil {
			c.Conn = &lazyHandshake{Conn: tls.Server(conn, s.tls), ctx: s.ctx, done: func() { s.authenticated(c) }}
		}
		if s.track(c, s.tls != nil) {
			return c, nil
		}
	}
}

// Dial implements raft.StreamLayer.
func (s *stream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	conn, err := s.dial(ctx, string(addr))
	if err != nil {
		return nil, err
	}
	if c := (&streamConn{Conn: conn, stream: s}); s.track(c, false) {
		return c, nil
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: streamAddr(addr), Err: net.ErrClosed}
}

// track registers a connection. If the layer is closed, it closes the connection and
// returns false.
func (s *stream) track(c *streamConn, unauthenticated bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Conn.Close() // it was never used
		return false
	}
	s.conns[c] = struct{}{}
	if !unauthenticated {
		return true
	}
	for _, oldest := range s.unauthenticated.Add(c) {
		_ = oldest.(*streamConn).Conn.Close() // its reader then removes it from conns
	}
	return true
}

// authenticated is called after a successful handshake.
func (s *stream) authenticated(c *streamConn) { s.unauthenticated.Forget(c) }

// Close implements net.Listener.
func (s *stream) Close() error {
	s.cancel()
	err := s.listener.Close()
	s.mu.Lock()
	conns := s.conns
	s.conns, s.closed = nil, true
	s.mu.Unlock()
	for c := range conns {
		_ = c.Conn.Close() // an error does not matter
	}
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// Addr implements net.Listener. It returns the address that peers dial.
func (s *stream) Addr() net.Addr { return s.addr }

type streamConn struct {
	net.Conn
	stream *stream
}

// Close implements net.Conn.
func (c *streamConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.unauthenticated.Forget(c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}

// lazyHandshake does the TLS handshake at the first read, within handshakeWithin.
type lazyHandshake struct {
	*tls.Conn
	ctx  context.Context
	done func() // called once, after a successful handshake
	once sync.Once
	err  error
}

// Read implements net.Conn.
func (c *lazyHandshake) Read(b []byte) (int, error) {
	c.once.Do(func() {
		ctx, cancel := context.WithTimeout(c.ctx, handshakeWithin)
		defer cancel()
		if c.err = c.HandshakeContext(ctx); c.err == nil {
			c.done()
		}
	})
	if c.err != nil {
		return 0, c.err
	}
	return c.Conn.Read(b)
}

type streamAddr string

// Network implements net.Addr.
func (streamAddr) Network() string { return "tcp" }

// String implements net.Addr.
func (a streamAddr) String() string { return string(a) }
