package allowlist

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	"ecs/internal/hostlist"
	"ecs/internal/task"
)

// nameTimeout is how long a program may take to send the host's name after it has connected to port 80 or 443. The name
// comes in the HTTP request or in the TLS handshake. The timeout is long because browsers open connections before they
// need them.
const nameTimeout = time.Minute

// connection handles one TCP connection that a task's program has opened. It finds out which host the program wants to
// reach, and forwards the program's data to that host.
type connection struct {
	*dialer
	connections *share
	// headers holds the secret HTTP headers that the proxy adds to the task's requests. It is nil if the task does not
	// use this feature.
	headers *headerTable
	inner   *side
	spend   spender
	to      netip.AddrPort // to is the destination address that the program dialed.
	host    *upstream      // host is the agent's connection to the remote host, or nil while there is none.
}

// send connects to the remote host and forwards the program's data to it. It returns when the program has stopped
// sending or the connection was refused. On ports 80 and 443, send may first read the host name from the program's HTTP
// request or TLS handshake. On other ports it connects at once, because the program may be waiting for the server to
// speak first.
func (c *connection) send(ctx context.Context) error {
	switch {
	case c.to.Port() == hostlist.PortHTTPS && c.headers != nil:
		// The host name is read from the TLS handshake even if the allowlist permits the IP address. The proxy needs
		// the name to decide whether to add the task's secret headers to the requests.
		defer c.headers.forget(c.inner)
		return c.sendTLS(ctx)
	case c.policy.current().AllowsAddress(c.to):
		return c.sendAll(ctx, "", nil)
	case c.to.Port() == hostlist.PortHTTPS:
		return c.sendTLS(ctx)
	case c.to.Port() == hostlist.PortHTTP:
		return c.sendHTTP(ctx)
	}
	if c.names.nameOf(c.to) == "" {
		c.names.relearn(ctx)
	}
	return c.sendAll(ctx, c.names.nameOf(c.to), nil)
}

// sendAll connects to the host, and copies the program's data without inspecting it. The parameter first holds any
// bytes that were already read from the program. They are sent before the rest.
func (c *connection) sendAll(ctx context.Context, name string, first []byte) (err error) {
	c.host, err = c.connect(ctx, c.inner, target{name, c.to})
	if err != nil {
		return err
	}
	c.host.startReceiving()
	if len(first) > 0 {
		_, err = c.host.outer.Write(first)
	}
	if err == nil {
		_, err = c.inner.WriteTo(c.host.outer.TCPConn)
	}
	return err
}

func (c *connection) sendTLS(ctx context.Context) (err error) {
	c.limitReads(nameTimeout)
	name, hello := readHello(c.inner, c.spend)
	c.limitReads(0)
	switch {
	case name != "" && c.headers != nil && c.headers.shouldIntercept(ctx, name, c.inner):
		err = c.intercept(ctx, name, hello)
	case c.headers != nil && c.policy.current().AllowsAddress(c.to):
		err = c.sendAll(ctx, "", hello)
	case name == "":
		err = c.refuseUnnamed(len(hello) == 0)
	default:
		err = c.sendAll(ctx, name, hello)
	}
	if errors.As(err, new(refusedError)) && len(hello) > 0 {
		c.sendRefusal(alertAccessDenied)
	}
	return err
}

// refuseUnnamed refuses a connection on which the program has sent no host name, and records the refusal. The parameter
// unused is true if the program has sent no request at all. If such an unused connection goes to the address of an
// allowed host, it is closed but not recorded as refused, because browsers open connections in advance.
func (c *connection) refuseUnnamed(unused bool) error {
	switch {
	case unused && c.names.nameOf(c.to) != "":
		return io.EOF
	case !c.service.cfg.Permits(c.to.Addr()):
		return c.policy.refuse(c.to.String(), task.HostDenied)
	}
	return c.policy.refuse(c.to.String(), task.HostUnnamed)
}

// sendHTTP forwards plain HTTP requests. It checks the host of every request against the allowlist, because one address
// often serves many sites.
func (c *connection) sendHTTP(ctx context.Context) error {
	c.limitReads(nameTimeout)
	from := newLineReader(c.inner, c.spend)
	for {
		req, err := readRequest(from)
		c.limitReads(0)
		switch {
		case err == nil:
			err = c.sendRequest(ctx, req, from)
			if errors.Is(err, errAmbiguous) {
				// The host has got a part of the request and may be responding, so the program gets only a reset.
				_ = c.policy.refuse(req.name, task.HostBadRequest)
			}
		case errors.Is(err, errAmbiguous):
			err = fmt.Errorf("%w, and %w", err, c.refuseUnnamed(false))
		case c.host == nil:
			return c.refuseUnnamed(true)
		case err == io.EOF:
			return nil
		}
		if errors.As(err, new(refusedError)) && c.leaveHost() == nil {
			c.sendRefusal(lastRefusal("403 Forbidden", err.Error()))
		}
		if err != nil {
			return err
		}
	}
}

// sendRequest forwards one HTTP request to its host. A request for a WebSocket always gets a new connection to the
// host, so that the response cannot be confused with the response to an earlier request.
func (c *connection) sendRequest(ctx context.Context, req *request, from *lineReader) (err error) {
	if c.host != nil && c.host.target.name == req.name && !req.websocket {
		c.host.pipeline.expect(req)
		return req.forward(c.host.outer, from)
	}
	if err := c.leaveHost(); err != nil {
		return err
	}
	c.host, err = c.connect(ctx, c.inner, target{req.name, c.to})
	if err != nil {
		return err
	}
	c.host.pipeline = newPipeline()
	c.host.pipeline.expect(req)
	if req.websocket {
		return c.sendWebSocket(req, from)
	}
	c.host.startResponses(nil)
	return req.forward(c.host.outer, from)
}

// sendWebSocket forwards a request to upgrade the connection to WebSocket. If the server agrees, everything that the
// program sends afterwards is copied unchecked. If the server refuses, the connection stays HTTP, and later requests
// are checked against the allowlist as usual.
func (c *connection) sendWebSocket(req *request, from *lineReader) error {
	const agreed = "HTTP/1.1 101"
	outer := c.host.outer
	status := make([]byte, len(agreed))
	err := errors.Join(req.forward(outer, from), outer.SetReadDeadline(time.Now().Add(nameTimeout)))
	if err == nil {
		_, err = io.ReadFull(outer, status)
	}
	err = errors.Join(err, outer.SetReadDeadline(time.Time{}))
	if err != nil {
		return err
	}
	c.host.startResponses(status)
	if string(status) == agreed {
		_, err = from.r.WriteTo(outer.TCPConn)
	}
	return err
}

// leaveHost closes the agent's connection to the current remote host, if there is one. This counts against the task's
// rate limit like opening a new connection. Otherwise a program could bypass the limit by sending requests for many
// different hosts over one connection.
func (c *connection) leaveHost() (err error) {
	if c.host != nil {
		err = errors.Join(c.host.retire(), c.spend(stepRate/connectionRate))
		c.host = nil
	}
	return err
}

// sendRefusal writes the given refusal message to the program. It then gives the program up to a second to read the
// message before the connection is reset.
func (c *connection) sendRefusal(refusal []byte) {
	_ = c.inner.SetDeadline(time.Now().Add(time.Second))
	if _, err := c.inner.Write(refusal); err == nil && c.inner.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c.inner, maxDiscarded)
	}
}

// limitReads sets a time limit for reading from the program. A limit of 0 removes the time limit.
func (c *connection) limitReads(limit time.Duration) {
	var end time.Time
	if limit > 0 {
		end = time.Now().Add(limit)
	}
	_ = c.inner.SetReadDeadline(end) // If this call fails, the next read fails too.
}
