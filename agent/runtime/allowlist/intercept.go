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
	// idleTimeout is how long a connection that the agent decrypts may stay open without a request.
	idleTimeout = 5 * time.Minute
	// maxFreeReads is roughly how many credits a connection can save up. Each KiB that is written to the connection
	// earns one credit. Each credit exempts one read from the task's rate limit, so that the HTTP/2 acknowledgements
	// during a download don't use up that limit.
	maxFreeReads = 256
)

// These sizes are in bytes. They are chosen so that the HTTP/2 buffers of one connection add up to about 1 MiB, the
// memory that the agent budgets for each connection (connectionMemory).
const (
	// http2Frame is the maximum size of an HTTP/2 frame.
	http2Frame = 16 << 10
	// requestStreamWindow is how much of one request's body the agent buffers (the HTTP/2 flow control window).
	requestStreamWindow = 128 << 10
	// requestConnWindow is how much the agent buffers for all request bodies on one connection together.
	requestConnWindow = 256 << 10
	// responseStreamWindow is how much of one response's body the agent buffers.
	responseStreamWindow = 512 << 10
)

// discardLog drops the log messages of net/http, because a program could fill the agent's log with them.
var discardLog = log.New(io.Discard, "", 0)

// intercept decrypts a program's TLS connection to the named host, and forwards the program's requests with the task's
// secret headers added. hello is the TLS ClientHello, which the caller has already read from the program.
func (c *connection) intercept(ctx context.Context, name string, hello []byte) error {
	_, ca := c.headers.of(name)
	if ca == nil {
		return c.policy.refuse(name, task.HostNoSecret)
	}
	ctx, end := context.WithCancel(ctx)
	host := &origin{connection: c, lifetime: ctx, name: name}
	defer host.work.closeAndWait()
	defer end()
	first, err := host.connect()
	if err != nil {
		return err
	}
	cert, err := ca.For(name)
	if err != nil {
		return err
	}
	helloParsed := false
	programConn := &replayed{side: c.programConn, from: io.MultiReader(bytes.NewReader(hello), c.programConn)}
	conn := tls.Server(programConn, &tls.Config{
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			helloParsed = true
			offered := slices.DeleteFunc([]string{"h2", "http/1.1"}, func(p string) bool {
				return !slices.Contains(h.SupportedProtos, p)
			})
			defer c.setReadTimeout(nameTimeout)
			return &tls.Config{
				Certificates:           []tls.Certificate{*cert},
				NextProtos:             host.negotiate(first, offered),
				SessionTicketsDisabled: true,
			}, nil
		},
	})
	err = conn.HandshakeContext(ctx)
	alert, _ := errors.AsType[*net.OpError](err)
	c.setReadTimeout(0)
	switch {
	case err == nil:
		serveOne(ctx, conn, newForwarder(host))
	case !helloParsed:
		// crypto/tls has rejected the ClientHello, as it does if the server name ends in a dot.
		_ = c.policy.refuse(name, task.HostUnnamed)
	case alert != nil && (alert.Op == "remote error" || alert.Op == "local error"):
		// A program that does not trust the agent's certificate sends a TLS alert. crypto/tls normally reports an alert
		// as "remote error". OpenSSL sends this alert unencrypted, and crypto/tls then reports "local error" instead.
		_ = c.policy.refuse(name, task.HostNotTrusted)
	}
	end()
	c.programConn.awaitAcked(0)
	return nil
}

// serveOne serves HTTP on one connection until the connection has ended. Reads from the connection count towards the
// task's rate limit.
func serveOne(ctx context.Context, conn *tls.Conn, f *forwarder) {
	l := &singleConnListener{closed: make(chan struct{})}
	program := &refusalWriter{
		metered: &metered{Conn: conn, throttle: f.throttle, onClose: sync.OnceFunc(func() { close(l.closed) })},
		report:  f.recordBadRequest,
	}
	l.conn = program
	server := &http.Server{
		Handler:                      f,
		Protocols:                    new(http.Protocols),
		ErrorLog:                     discardLog,
		DisableGeneralOptionsHandler: true,
		ReadHeaderTimeout:            nameTimeout,
		IdleTimeout:                  idleTimeout,
		MaxHeaderBytes:               maxHead,
		BaseContext:                  func(net.Listener) context.Context { return ctx },
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          100,
			MaxReadFrameSize:              http2Frame,
			MaxReceiveBufferPerStream:     requestStreamWindow,
			MaxReceiveBufferPerConnection: requestConnWindow,
		},
	}
	program.watch(server)
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	_ = server.Serve(l) // Serve always returns the listener's error, which only says that the connection has ended.
}

// singleConnListener is a net.Listener that yields a single connection. The second call of Accept blocks until that
// connection is closed, and then fails.
type singleConnListener struct {
	conn     net.Conn
	accepted bool
	closed   chan struct{}
}

func (l *singleConnListener) Accept() (net.Conn, error) {
	if l.accepted {
		<-l.closed
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

func (l *singleConnListener) Addr() net.Addr { return l.conn.LocalAddr() }
func (l *singleConnListener) Close() error   { return nil }

// metered is a connection whose reads are rate-limited, to limit the CPU time that the agent spends on parsing a task's
// traffic. The limit counts units of parsing work, called steps (see parseStepRate). Each read counts as one step,
// whatever its size. On the program's connection, a read returns at most one TLS record or one HTTP/2 frame.
//
// For each KiB written to the connection, one later read is not counted. Otherwise the acknowledgements that an HTTP/2
// client sends during a download would use up the limit.
type metered struct {
	net.Conn
	throttle  throttleFunc
	onClose   func() // onClose is called by every call of Close, so it must be safe to call more than once.
	freeReads atomic.Int64
}

func (m *metered) Read(p []byte) (int, error) {
	n, err := m.Conn.Read(p)
	switch {
	case n == 0 || err != nil:
	case m.freeReads.Load() > 0:
		m.freeReads.Add(-1)
	default:
		err = m.throttle(1)
	}
	return n, err
}

func (m *metered) Write(p []byte) (int, error) {
	if m.freeReads.Load() < maxFreeReads {
		m.freeReads.Add(int64(len(p) >> 10))
	}
	return m.Conn.Write(p)
}

// CloseWrite closes only the sending direction of the connection. net/http calls this method if a connection has it.
func (m *metered) CloseWrite() error {
	if half, ok := m.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (m *metered) Close() error {
	defer m.onClose()
	return m.Conn.Close()
}

// replayed wraps a program's connection from which the agent has already read some bytes. Read returns those bytes
// again before it returns new data.
//
// Close sends an EOF to the program and makes all further reads and writes fail, but leaves the socket open. Closing
// the socket could reset the connection, which would discard the unsent end of a response.
type replayed struct {
	*side
	from io.Reader
}

func (r *replayed) Read(p []byte) (int, error) { return r.from.Read(p) }

func (r *replayed) Close() error {
	return errors.Join(r.CloseWrite(), r.SetDeadline(time.Unix(1, 0)))
}
