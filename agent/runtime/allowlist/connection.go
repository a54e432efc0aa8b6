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

// nameTimeout is how long a connection to a port of the web may wait before it names its host. Browsers open
// connections in advance.
const nameTimeout = time.Minute

// connection finds out which host a program's connection is for, and sends the program's data there.
type connection struct {
	*dialer
	connections *share
	headers     *headerTable // nil if the task cannot have added headers
	inner       *side
	spend       spender
	to          netip.AddrPort // that the program has asked for
	host        *upstream      // nil as long as there is none
}

// send returns when the program has stopped sending, or was refused. It reads before it connects only on the
// ports of the web, because in other protocols the server may speak first.
func (c *connection) send(ctx context.Context) error {
	switch {
	case c.to.Port() == hostlist.PortHTTPS && c.headers != nil: // whatever its address is, it may be for a host with headers
		defer c.headers.forget(c.inner)
		return c.sendTLS(ctx)
	case c.policy.current().AllowsAddress(c.to):
		return c.sendAll(ctx, "", nil)
	case c.to.Port() == hostlist.PortHTTPS:
		return c.sendTLS(ctx)
	case c.to.Port() == hostlist.PortHTTP:
		return c.sendHTTP(ctx)
	}
	if c.names.recall(c.to) == "" {
		c.names.relearn(ctx)
	}
	return c.sendAll(ctx, c.names.recall(c.to), nil)
}

// sendAll connects, and copies the program's data without looking at it. first has been read already.
func (c *connection) sendAll(ctx context.Context, name string, first []byte) (err error) {
	if c.host, err = c.connect(ctx, c.inner, target{name, c.to}); err != nil {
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
	case name != "" && c.headers != nil && c.headers.claim(ctx, name, c.inner):
		err = c.open(ctx, name, hello)
	case c.headers != nil && c.policy.current().AllowsAddress(c.to):
		err = c.sendAll(ctx, "", hello)
	case name == "":
		err = c.refuseUnnamed(len(hello) == 0)
	default:
		err = c.sendAll(ctx, name, hello)
	}
	if errors.As(err, new(refusedError)) && len(hello) > 0 {
		c.sayLast(alertAccessDenied)
	}
	return err
}

// refuseUnnamed refuses a connection that has named no host. One that was opened to an allowed host and never
// used is not worth a record.
func (c *connection) refuseUnnamed(unused bool) error {
	switch {
	case unused && c.names.recall(c.to) != "":
		return io.EOF
	case !c.service.cfg.Permits(c.to.Addr()):
		return c.policy.refuse(c.to.String(), task.HostDenied)
	}
	return c.policy.refuse(c.to.String(), task.HostUnnamed)
}

// sendHTTP checks the host of each request, because a server often has other sites at the same address.
func (c *connection) sendHTTP(ctx context.Context) error {
	c.limitReads(nameTimeout)
	for from := newLineReader(c.inner, c.spend); ; {
		req, err := readRequest(from)
		c.limitReads(0)
		switch {
		case err == nil:
			err = c.sendRequest(ctx, req, from)
		case errors.Is(err, errUnclear):
			err = fmt.Errorf("%w, and %w", err, c.refuseUnnamed(false))
		case c.host == nil:
			return c.refuseUnnamed(true)
		case err == io.EOF:
			return nil
		}
		if errors.As(err, new(refusedError)) && c.leaveHost() == nil {
			text := "ECS has refused this request: " + err.Error() + ".\n"
			c.sayLast(fmt.Appendf(nil, "HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(text), text))
		}
		if err != nil {
			return err
		}
	}
}

// sendRequest sends one request. One for a WebSocket gets a new connection, on which the first answer is its own.
func (c *connection) sendRequest(ctx context.Context, req *request, from *lineReader) (err error) {
	if c.host != nil && c.host.target.name == req.name && !req.websocket {
		c.host.pipeline.expect(req)
		return req.forward(c.host.outer, from)
	}
	if err := c.leaveHost(); err != nil {
		return err
	}
	if c.host, err = c.connect(ctx, c.inner, target{req.name, c.to}); err != nil {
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

// sendWebSocket stops checking requests only once the server has agreed to the upgrade.
func (c *connection) sendWebSocket(req *request, from *lineReader) error {
	const agreed = "HTTP/1.1 101"
	outer, status := c.host.outer, make([]byte, len(agreed))
	err := errors.Join(req.forward(outer, from), outer.SetReadDeadline(time.Now().Add(nameTimeout)))
	if err == nil {
		_, err = io.ReadFull(outer, status)
	}
	if err = errors.Join(err, outer.SetReadDeadline(time.Time{})); err != nil {
		return err
	}
	c.host.startResponses(status)
	if string(status) == agreed {
		_, err = from.r.WriteTo(outer.TCPConn)
	}
	return err
}

// leaveHost ends the connection to the current host. The task pays for it as for a new connection.
func (c *connection) leaveHost() (err error) {
	if c.host != nil {
		err, c.host = errors.Join(c.host.retire(), c.spend(stepRate/connectionRate)), nil
	}
	return err
}

// sayLast sends a refusal, and gives the program a moment to read it before the connection is reset.
func (c *connection) sayLast(refusal []byte) {
	_ = c.inner.SetDeadline(time.Now().Add(time.Second))
	if _, err := c.inner.Write(refusal); err == nil && c.inner.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c.inner, maxDiscarded)
	}
}

// limitReads sets a time limit for reading from the program, or removes it if it is 0.
func (c *connection) limitReads(limit time.Duration) {
	var end time.Time
	if limit > 0 {
		end = time.Now().Add(limit)
	}
	_ = c.inner.SetReadDeadline(end) // if it fails, the next read does too
}
