package registry

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"time"

	"ecs/internal/cloudaddr"
)

const (
	// connectWithin limits the time for connecting to an IP address. lookUpAndConnectWithin is the limit for a host
	// name. It leaves the resolver time to ask a second name server, which it does after 5 s.
	connectWithin, lookUpAndConnectWithin = 4 * time.Second, 30 * time.Second
	// A request without a response is repeated on a new connection after firstRepeat. The pause then doubles up to
	// longestRepeat. The request fails after respondWithin.
	firstRepeat, longestRepeat, respondWithin = 8 * time.Second, 30 * time.Second, 3 * time.Minute
)

var (
	errReserved   = errors.New("registries on link-local addresses or on a cloud's host service are not allowed")
	errNoResponse = errors.New("the server has not responded")
)

// dial opens a TCP connection, unless the address is reserved.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: lookUpAndConnectWithin, KeepAlive: 30 * time.Second}
	if _, err := netip.ParseAddrPort(address); err == nil {
		dialer.Timeout = connectWithin
	}
	// The check runs after the name was resolved, so that a DNS name can't bypass it.
	dialer.Control = func(_, resolved string, _ syscall.RawConn) error {
		host, _, _ := net.SplitHostPort(resolved)
		return refuseReserved(host)
	}
	return dialer.DialContext(ctx, network, address)
}

// refuseReserved returns errReserved if host is a link-local IP address or that of a cloud's host service.
func refuseReserved(host string) error {
	ip, err := netip.ParseAddr(host)
	if err == nil && (ip.Unmap().IsLinkLocalUnicast() || cloudaddr.Contains(ip)) {
		return errReserved
	}
	return nil
}

// isPrivate reports whether host, which has no port, is "localhost" or an IP address in this machine or in a private
// network.
func isPrivate(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return strings.EqualFold(host, "localhost")
	}
	ip = ip.Unmap()
	return ip.IsLoopback() || ip.IsPrivate() || ip.IsUnspecified() // Linux connects 0.0.0.0 to loopback.
}

type transportKey struct {
	host, version string
	unverified    bool
}

// transport returns the pool of connections for an Endpoint. If unverified is set, the pool accepts any certificate.
//
// The pool uses HTTP/1.1, as Docker Engine does. Each layer thus has its own connection, and a dead connection affects
// only one request.
func (c *Client) transport(e Endpoint, unverified bool) *http.Transport {
	key := transportKey{host: e.Host, version: e.Version, unverified: unverified}
	if t, ok := c.transports.Get(key); ok {
		return t
	}
	t := &http.Transport{
		DialContext:            c.cfg.Dial,
		TLSClientConfig:        new(tls.Config),
		TLSHandshakeTimeout:    lookUpAndConnectWithin,
		MaxIdleConns:           32,
		MaxIdleConnsPerHost:    16,
		IdleConnTimeout:        30 * time.Second,
		MaxResponseHeaderBytes: 64 << 10,
	}
	if e.TLS != nil {
		t.TLSClientConfig = e.TLS.Clone()
	}
	if unverified {
		t.TLSClientConfig.InsecureSkipVerify = true
		// The server may not speak TLS at all, and a request without TLS follows this timeout.
		t.TLSHandshakeTimeout = connectWithin
	}
	if e.Proxy != nil {
		t.Proxy = func(req *http.Request) (*url.URL, error) { return e.Proxy(req.URL) }
	}
	if other, ok, _ := c.transports.PeekOrAdd(key, t); ok {
		return other
	}
	return t
}

// roundTrip sends a request, and repeats it on new connections while no response comes. The earlier requests stay open,
// because a slow server looks the same as a dead connection. The first response or error is the result, except that
// a repeated request can't make the original one fail.
func roundTrip(t *http.Transport, req *http.Request) (*http.Response, error) {
	type result struct {
		resp *http.Response
		err  error
		try  int
	}
	var cancels []context.CancelFunc
	var tries sync.WaitGroup
	results := make(chan result)
	decided := make(chan struct{})
	start := func() {
		ctx, cancel := context.WithCancel(req.Context())
		try := len(cancels)
		cancels = append(cancels, cancel)
		again := req.Clone(ctx)
		if req.GetBody != nil {
			again.Body, _ = req.GetBody() // The body is in memory, so GetBody does not fail.
		}
		tries.Go(func() {
			resp, err := t.RoundTrip(again)
			select {
			case results <- result{resp, err, try}:
			case <-decided:
				if err == nil {
					resp.Body.Close()
				}
			}
		})
	}

	first := result{err: errNoResponse}
	pause := firstRepeat
	repeat := time.NewTimer(pause)
	defer repeat.Stop()
	deadline := time.After(respondWithin)
	start()
	for waiting := true; waiting; {
		select {
		case next := <-results:
			failed := next.err != nil || next.resp.StatusCode >= 500 ||
				next.resp.StatusCode == http.StatusTooManyRequests
			waiting = failed && next.try > 0
			if !waiting {
				first = next
			} else if next.err == nil {
				next.resp.Body.Close()
				repeat.Reset(max(longestRepeat, retryAfter(next.resp.Header)))
			}
		case <-repeat.C:
			t.CloseIdleConnections() // They are probably dead too.
			start()
			pause = min(2*pause, longestRepeat)
			repeat.Reset(pause)
		case <-deadline:
			waiting = false
		}
	}
	close(decided)
	for try, cancel := range cancels {
		if first.err == nil && try == first.try {
			first.resp.Body = cancelOnClose{first.resp.Body, cancel}
		} else {
			cancel()
		}
	}
	tries.Wait()
	return first.resp, first.err
}

// cancelOnClose is the body of a response. Closing it releases the context of the request.
type cancelOnClose struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (b cancelOnClose) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
