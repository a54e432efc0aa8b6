package tunnel

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"time"

	"ecs/internal/shares"
	"ecs/internal/task"
)

const (
	// Idle connections are limited, because each is an open call into its task, whose server can fill a gRPC window on this node.
	maxKeptPerPort = 8
	maxKept        = 512
	// keptFor is below the 2 s after which Gunicorn closes an idle connection, and the 5 s of Node.js. If the server
	// closed it first, a request that cannot be repeated might already be on its way. A new connection is cheap.
	keptFor = 1500 * time.Millisecond
	// maxAnswerHeader limits the headers that a task's server may send, in bytes.
	maxAnswerHeader = 64 << 10
)

// Over HTTP/2, a browser sends a hundred requests at once, but Python's http.server has a listen backlog of five, and TCP retries the other
// connections with growing delays. So at most maxOpening new connections to a port may be waiting for a first response. To keep slow
// connections from blocking the rest, a connection stops counting once it has been open for acceptedAfter, or once its dial has taken
// dialGivesWay.
const (
	maxOpening    = 5
	acceptedAfter = 100 * time.Millisecond
	dialGivesWay  = time.Second
)

// Pool makes HTTP/1.1 requests to the ports of tasks, and keeps the connections for further requests. Its methods
// may be called concurrently.
type Pool struct {
	dialer    *Dialer
	transport *http.Transport
	opening   *shares.Turns
}

// NewPool returns a Pool without connections.
func NewPool(dialer *Dialer) *Pool {
	p := &Pool{dialer: dialer, opening: shares.NewTurns(maxOpening)}
	p.transport = &http.Transport{DialContext: p.dial, DisableCompression: true, MaxResponseHeaderBytes: maxAnswerHeader,
		MaxIdleConns: maxKept, MaxIdleConnsPerHost: maxKeptPerPort, IdleConnTimeout: keptFor}
	return p
}

// Close closes the connections that no request uses.
func (p *Pool) Close() { p.transport.CloseIdleConnections() }

// To returns the transport to a port at the loopback address of a task. It ignores the scheme and the host in the URL
// of a request. If it cannot connect, its errors are those of Dialer.DialPort.
func (p *Pool) To(t *task.Task, port uint16) http.RoundTripper {
	return destination{pool: p, task: t, port: port}
}

// destination is the http.RoundTripper for one port of a task. It passes itself to Pool.dial in the request's context.
type destination struct {
	pool    *Pool
	task    *task.Task
	port    uint16
	request context.Context
	reached *reached
}

type destinationKey struct{}

// RoundTrip implements http.RoundTripper.
func (d destination) RoundTrip(r *http.Request) (*http.Response, error) {
	d.request, d.reached = r.Context(), new(reached)
	// The transport retries a GET if a reused connection breaks. If a pause broke it, the retry must not resume the sandbox.
	ctx := httptrace.WithClientTrace(d.request, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		d.reached.attempt.Store(int64(got.Conn.(portConn).call.task.LastAttempt()))
	}})
	r = r.WithContext(context.WithValue(ctx, destinationKey{}, d))
	r.URL = new(*r.URL)
	r.URL.Scheme, r.URL.Host = "http", net.JoinHostPort(string(d.task.ID), strconv.Itoa(int(d.port))) // the transport pools connections by host
	return d.pool.transport.RoundTrip(r)
}

// dial gives up when its request ends, so that abandoned requests leave no work behind. The connection outlives the request.
func (p *Pool) dial(ctx context.Context, _, address string) (net.Conn, error) {
	d := ctx.Value(destinationKey{}).(destination)
	opened, err := p.opening.Await(d.request, address)
	if err != nil {
		return nil, err
	}
	overdue := time.AfterFunc(dialGivesWay, opened)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	keep := context.AfterFunc(d.request, cancel)
	port, err := p.dialer.dialPort(ctx, d.task, d.port, d.reached)
	if !keep() && err == nil {
		err = errors.Join(d.request.Err(), port.Close())
	}
	if err != nil {
		cancel()
		opened()
		return nil, err
	}
	overdue.Reset(acceptedAfter)
	return portConn{Port: port, cancel: cancel, opened: opened}, nil
}

// portConn adapts a Port to net.Conn for http.Transport, which uses neither the addresses nor the deadlines.
type portConn struct {
	Port
	cancel context.CancelFunc
	opened func()
}

// Read implements net.Conn.
func (c portConn) Read(p []byte) (int, error) {
	defer c.opened()
	return c.Port.Read(p)
}

// Close implements net.Conn.
func (c portConn) Close() error {
	defer c.cancel()
	return c.Port.Close()
}

// LocalAddr implements net.Conn.
func (portConn) LocalAddr() net.Addr { return &net.TCPAddr{} }

// RemoteAddr implements net.Conn.
func (portConn) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// SetDeadline implements net.Conn.
func (portConn) SetDeadline(time.Time) error { return errors.ErrUnsupported }

// SetReadDeadline implements net.Conn.
func (portConn) SetReadDeadline(time.Time) error { return errors.ErrUnsupported }

// SetWriteDeadline implements net.Conn.
func (portConn) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
