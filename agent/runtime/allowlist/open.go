package allowlist

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/task"
)

const (
	// idleTimeout is how long an opened connection is kept without a request.
	idleTimeout = 5 * time.Minute
	// These limit the agent's buffers for HTTP/2 to about connectionMemory. They are the sizes in bytes of a frame, and of the
	// flow control windows for one request, for all requests of a program's connection, and for one response.
	http2Frame, requestWindow, requestsWindow, responseWindow = 16 << 10, 128 << 10, 256 << 10, 512 << 10
	// maxFreeReads is how many unpaid reads a connection can save up; see metered.
	maxFreeReads = 256
)

// silent drops the messages of net/http, because a program could fill the agent's log with them.
var silent = log.New(io.Discard, "", 0)

// open ends the TLS of a program's connection to a host that gets headers, and passes on its requests. hello has been read already.
func (c *connection) open(ctx context.Context, name string, hello []byte) error {
	_, ca := c.headers.of(name)
	if ca == nil {
		return c.policy.refuse(name, task.HostNoSecret)
	}
	ctx, end := context.WithCancel(ctx)
	host := &origin{connection: c, life: ctx, name: name}
	defer host.work.await()
	defer end()
	first, err := host.connect()
	if err != nil {
		return err
	}
	cert, err := ca.For(name)
	if err != nil {
		return err
	}
	greeted := false
	conn := tls.Server(&replayed{side: c.inner, from: io.MultiReader(bytes.NewReader(hello), c.inner)}, &tls.Config{
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			greeted = true
			offered := slices.DeleteFunc([]string{"h2", "http/1.1"}, func(p string) bool { return !slices.Contains(h.SupportedProtos, p) })
			defer c.limitReads(nameTimeout)
			return &tls.Config{Certificates: []tls.Certificate{*cert}, NextProtos: host.agree(first, offered), SessionTicketsDisabled: true}, nil
		}})
	err = conn.HandshakeContext(ctx)
	alert, _ := errors.AsType[*net.OpError](err)
	switch c.limitReads(0); {
	case err == nil:
		serveOne(ctx, conn, c.spend, newForwarder(host))
	case !greeted: // crypto/tls refuses a name with a final dot
		_ = c.policy.refuse(name, task.HostUnnamed)
	case alert != nil && (alert.Op == "remote error" || alert.Op == "local error"): // OpenSSL does not encrypt its alert, which is a local error
		_ = c.policy.refuse(name, task.HostNotTrusted)
	}
	end()
	c.inner.flush(0)
	return nil
}

// serveOne serves HTTP on a connection until that has ended. The server reads the decrypted data through metered, which limits the task's rate.
func serveOne(ctx context.Context, conn *tls.Conn, spend spender, h http.Handler) {
	l := &oneConnection{closed: make(chan struct{})}
	l.conn = &metered{Conn: conn, spend: spend, closed: sync.OnceFunc(func() { close(l.closed) })}
	server := &http.Server{Handler: h, Protocols: new(http.Protocols), ErrorLog: silent, DisableGeneralOptionsHandler: true,
		ReadHeaderTimeout: nameTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHead, BaseContext: func(net.Listener) context.Context { return ctx },
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: 100, MaxReadFrameSize: http2Frame, MaxReceiveBufferPerStream: requestWindow, MaxReceiveBufferPerConnection: requestsWindow}}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	_ = server.Serve(l) // it always ends with the listener's error
}

// oneConnection is a listener that ends when its only connection is closed.
type oneConnection struct {
	conn     net.Conn
	accepted bool
	closed   chan struct{}
}

func (l *oneConnection) Accept() (net.Conn, error) {
	if l.accepted {
		<-l.closed
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

func (l *oneConnection) Addr() net.Addr { return l.conn.LocalAddr() }
func (l *oneConnection) Close() error   { return nil }

// metered charges a step for each read. A read has at most one record of TLS, or one frame of HTTP/2 from a program. Each
// KiB that is written earns a free read, because the receiver acknowledges it in HTTP/2.
type metered struct {
	net.Conn
	spend  spender
	closed func() // it must be idempotent
	free   atomic.Int64
}

func (m *metered) Read(p []byte) (int, error) {
	n, err := m.Conn.Read(p)
	switch {
	case n == 0 || err != nil:
	case m.free.Load() > 0:
		m.free.Add(-1)
	default:
		err = m.spend(1)
	}
	return n, err
}

func (m *metered) Write(p []byte) (int, error) {
	if m.free.Load() < maxFreeReads {
		m.free.Add(int64(len(p) >> 10))
	}
	return m.Conn.Write(p)
}

// CloseWrite lets net/http end one direction of a connection.
func (m *metered) CloseWrite() error {
	if half, ok := m.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (m *metered) Close() error {
	defer m.closed()
	return m.Conn.Close()
}

// replayed is a program's connection, with the bytes that were already read in front. Close leaves the socket open, because closing the socket would discard the end of a response.
type replayed struct {
	*side
	from io.Reader
}

func (r *replayed) Read(p []byte) (int, error) { return r.from.Read(p) }
func (r *replayed) Close() error               { return errors.Join(r.CloseWrite(), r.SetDeadline(time.Unix(1, 0))) }
