package allowlist

import (
	"cmp"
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
	headers     *headerTable
	programConn *side
	throttle    throttleFunc
	to          netip.AddrPort // to is the destination address that the program dialed.
	upstream    *upstream      // upstream is the agent's connection to the host, or nil while there is none.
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
		defer c.headers.forget(c.programConn)
		return c.sendTLS(ctx)
	case c.policy.current().AllowsAddress(c.to):
		return c.sendAll(ctx, "", nil)
	case c.to.Port() == hostlist.PortHTTPS:
		return c.sendTLS(ctx)
	case c.to.Port() == hostlist.PortHTTP:
		return c.sendHTTP(ctx)
	}
	if c.dnsCache.nameOf(c.to) == "" {
		c.dnsCache.refill(ctx)
	}
	return c.sendAll(ctx, c.dnsCache.nameOf(c.to), nil)
}

// sendAll connects to the host, and copies the program's data without inspecting it. It first sends alreadyRead, the
// bytes that the caller has read from the program.
func (c *connection) sendAll(ctx context.Context, name string, alreadyRead []byte) (err error) {
	c.upstream, err = c.connect(ctx, c.programConn, target{name, c.to})
	if err != nil {
		return err
	}
	c.upstream.startReceiving()
	if len(alreadyRead) > 0 {
		_, err = c.upstream.hostConn.Write(alreadyRead)
	}
	if err == nil {
		_, err = c.programConn.WriteTo(c.upstream.hostConn.TCPConn)
	}
	return err
}

func (c *connection) sendTLS(ctx context.Context) (err error) {
	c.setReadTimeout(nameTimeout)
	name, hello := readHello(c.programConn, c.throttle)
	c.setReadTimeout(0)
	switch {
	case name != "" && c.headers != nil && c.headers.shouldIntercept(ctx, name, c.programConn):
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

// refuseUnnamed refuses a connection on which the program has sent no host name. It adds the destination IP address and
// port to the task's list of refused hosts. noRequest is true if the program has not even sent a TLS ClientHello or a
// complete HTTP header.
//
// There is one exception, because browsers open connections in advance and may never use them. If noRequest is true and
// the IP address belongs to an allowed host, refuseUnnamed records nothing and returns io.EOF.
func (c *connection) refuseUnnamed(noRequest bool) error {
	if noRequest && c.dnsCache.nameOf(c.to) != "" {
		return io.EOF
	}
	reason := c.service.cfg.Refusal(c.to.Addr())
	return c.policy.refuse(c.to.String(), cmp.Or(reason, task.HostUnnamed))
}

// sendHTTP forwards plain HTTP requests. It checks the host of every request against the allowlist, because one address
// often serves many sites.
func (c *connection) sendHTTP(ctx context.Context) error {
	c.setReadTimeout(nameTimeout)
	from := newLineReader(c.programConn, c.throttle)
	for {
		req, err := readRequest(from)
		c.setReadTimeout(0)
		switch {
		case err == nil:
			err = c.sendRequest(ctx, req, from)
			if errors.Is(err, errAmbiguous) {
				// The request's body is malformed. Record the refusal, but send no error response, because the host
				// already has the request's headers and may be responding. The program's connection is reset after this
				// function returns.
				_ = c.policy.refuse(req.name, task.HostBadRequest)
			}
		case errors.Is(err, errAmbiguous):
			err = fmt.Errorf("%w, and %w", err, c.refuseUnnamed(false))
		case c.upstream == nil:
			return c.refuseUnnamed(true)
		case err == io.EOF:
			return nil
		}
		if errors.As(err, new(refusedError)) && c.closeUpstream() == nil {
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
	if c.upstream != nil && c.upstream.target.name == req.name && !req.websocket {
		c.upstream.pipeline.expect(req)
		return req.forward(c.upstream.hostConn, from)
	}
	if err := c.closeUpstream(); err != nil {
		return err
	}
	c.upstream, err = c.connect(ctx, c.programConn, target{req.name, c.to})
	if err != nil {
		return err
	}
	c.upstream.pipeline = newPipeline()
	c.upstream.pipeline.expect(req)
	if req.websocket {
		return c.sendWebSocket(req, from)
	}
	c.upstream.startResponses(nil)
	return req.forward(c.upstream.hostConn, from)
}

// sendWebSocket forwards a request to upgrade the connection to WebSocket. If the server agrees, everything that the
// program sends afterwards is copied unchecked. If the server refuses, the connection stays HTTP, and later requests
// are checked against the allowlist as usual.
func (c *connection) sendWebSocket(req *request, from *lineReader) error {
	const agreed = "HTTP/1.1 101"
	hostConn := c.upstream.hostConn
	status := make([]byte, len(agreed))
	err := errors.Join(req.forward(hostConn, from), hostConn.SetReadDeadline(time.Now().Add(nameTimeout)))
	if err == nil {
		_, err = io.ReadFull(hostConn, status)
	}
	err = errors.Join(err, hostConn.SetReadDeadline(time.Time{}))
	if err != nil {
		return err
	}
	c.upstream.startResponses(status)
	if string(status) == agreed {
		_, err = from.r.WriteTo(hostConn.TCPConn)
	}
	return err
}

// closeUpstream closes the agent's connection to the current host, if there is one. Each close counts against the
// task's rate limit for parsing, and may have to wait. The cost is chosen to allow connectionRate (200) closes per
// second. Otherwise a program could bypass the limit on new connections, by sending requests for many different hosts
// over one connection.
func (c *connection) closeUpstream() (err error) {
	if c.upstream != nil {
		err = errors.Join(c.upstream.closeForSwitch(), c.throttle(parseStepRate/connectionRate))
		c.upstream = nil
	}
	return err
}

// sendRefusal writes the given refusal message to the program. It then gives the program up to a second to read the
// message before the connection is reset.
func (c *connection) sendRefusal(refusal []byte) {
	_ = c.programConn.SetDeadline(time.Now().Add(time.Second))
	if _, err := c.programConn.Write(refusal); err == nil && c.programConn.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c.programConn, maxDiscarded)
	}
}

// setReadTimeout sets a time limit for reading from the program. A limit of 0 removes the time limit.
func (c *connection) setReadTimeout(limit time.Duration) {
	var end time.Time
	if limit > 0 {
		end = time.Now().Add(limit)
	}
	_ = c.programConn.SetReadDeadline(end) // If this call fails, the next read fails too.
}
