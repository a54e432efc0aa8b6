package tunnel

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"time"

	"ecs/internal/task"
)

const (
	// Each kept connection is a call in progress for its task, and its server can fill a window of gRPC on this node.
	maxKeptPerPort = 8
	maxKept        = 512
	// keptFor is below the 2 s after which Gunicorn closes an idle connection, and the 5 s of Node.js. If the server
	// closed it first, a request that cannot be repeated might already be on its way. A new connection is cheap.
	keptFor = 1500 * time.Millisecond
	// maxAnswerHeader limits the headers that a task's server may send, in bytes.
	maxAnswerHeader = 64 << 10
)

// Pool makes HTTP/1.1 requests to the ports of tasks, and keeps the connections for further requests. Its methods
// may be called concurrently.
type Pool struct {
	dialer    *Dialer
	transport *http.Transport
}

// NewPool returns a Pool without connections.
func NewPool(dialer *Dialer) *Pool {
	p := &Pool{dialer: dialer}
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

// destination reaches dial through the context of a request.
type destination struct {
	pool    *Pool
	task    *task.Task
	port    uint16
	request context.Context
}

type destinationKey struct{}

// RoundTrip implements http.RoundTripper.
func (d destination) RoundTrip(r *http.Request) (*http.Response, error) {
	d.request = r.Context()
	r = r.WithContext(context.WithValue(d.request, destinationKey{}, d))
	r.URL = new(*r.URL)
	r.URL.Scheme, r.URL.Host = "http", net.JoinHostPort(string(d.task.ID), strconv.Itoa(int(d.port))) // the key of kept connections
	return d.pool.transport.RoundTrip(r)
}

// dial gives up when its request ends, so that abandoned requests leave no work behind. The connection outlives the request.
func (p *Pool) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	d := ctx.Value(destinationKey{}).(destination)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	keep := context.AfterFunc(d.request, cancel)
	port, err := p.dialer.DialPort(ctx, d.task, d.port)
	if !keep() && err == nil {
		err = errors.Join(d.request.Err(), port.Close())
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return portConn{Port: port, cancel: cancel}, nil
}

// portConn is a Port as http.Transport needs it. That uses neither addresses nor deadlines.
type portConn struct {
	Port
	cancel context.CancelFunc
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
