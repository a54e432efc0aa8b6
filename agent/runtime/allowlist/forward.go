package allowlist

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"ecs/internal/hostlist"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// refusedMethods are the HTTP methods that could reveal an added header. TRACE and TRACK make the server echo the
// request with its headers, and CONNECT opens a tunnel.
var refusedMethods = []string{http.MethodTrace, "TRACK", http.MethodConnect}

// forwarder sends the requests of one intercepted connection to its host, and adds the task's current headers. The
// server name in the TLS handshake determines the host, and nothing in a request can choose another host. The forwarder
// does not follow redirects, but returns them to the program.
type forwarder struct {
	*origin
	transport *http.Transport
}

func newForwarder(o *origin) *forwarder {
	transport := &http.Transport{
		DialTLSContext:         o.dialTLS,
		ForceAttemptHTTP2:      true,
		DisableCompression:     true,
		MaxResponseHeaderBytes: 4 * maxHead,
		MaxConnsPerHost:        1,
		ExpectContinueTimeout:  time.Second,
		HTTP2: &http.HTTP2Config{
			MaxReadFrameSize:          http2Frame,
			MaxReceiveBufferPerStream: responseWindow,
		},
	}
	return &forwarder{o, transport}
}

// ServeHTTP implements http.Handler.
func (f *forwarder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !f.work.enter() {
		return
	}
	defer f.work.leave()
	headers, _ := f.headers.of(f.name)
	asked, _ := hostlist.Name(strings.TrimSuffix(r.Host, ":443"))
	switch {
	case slices.Contains(refusedMethods, strings.ToUpper(r.Method)):
		why := fmt.Sprintf("its method could reveal the secret that is added to requests to %s", f.name)
		f.refuse(w, http.StatusMethodNotAllowed, why)
	case asked != f.name:
		why := fmt.Sprintf("a secret is added to the requests of this connection, so their header Host must be %s",
			f.name)
		f.refuse(w, http.StatusMisdirectedRequest, why)
	case headers.Missing != "":
		_ = f.policy.refuse(f.name, task.HostNoSecret)
		f.refuse(w, http.StatusForbidden, headers.Missing)
	case r.ProtoMajor == 1:
		f.forwardHTTP1(w, r, headers.Values)
	default:
		// An HTTP/2 stream counts as a connection, because it can hold as much memory.
		release, err := f.takeSlot(&f.oneStream)
		if err != nil {
			f.fail(w, r, err)
			return
		}
		defer release()
		f.forward(w, r, headers.Values)
	}
}

// forwardHTTP1 forwards an HTTP/1 request. It turns off the behaviours of net/http's server that a program would not
// see on a direct connection to the host.
func (f *forwarder) forwardHTTP1(w http.ResponseWriter, r *http.Request, headers map[string]string) {
	// net/http cancels a request as soon as the program stops sending. A program may close its connection or exit right
	// after its request, so the cancellation is delayed by drainTimeout.
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	defer cancel()
	defer context.AfterFunc(f.lifetime, cancel)()
	defer context.AfterFunc(r.Context(), func() {
		_ = wait.Sleep(ctx, drainTimeout)
		cancel()
	})()
	// By default, net/http closes the request's body when the response begins, which breaks a streamed response.
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // This cannot fail, because the HTTP/1 server supports full duplex.
	defer r.Body.Close()
	f.forward(w, r.WithContext(ctx), headers)
	if r.ContentLength != 0 && r.Header.Get("Upgrade") == "" {
		// Closing the body may wait for the program, which may itself be waiting for the response.
		_ = control.Flush()
	}
}

func (f *forwarder) forward(w http.ResponseWriter, r *http.Request, headers map[string]string) {
	w.Header()["Content-Type"] = nil // The nil value keeps net/http from guessing a content type.
	proxy := httputil.ReverseProxy{
		Transport:    f.transport,
		BufferPool:   &f.service.buffers,
		ErrorLog:     discardLog,
		ErrorHandler: f.fail,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL = urlAt(f.name, p.In)
			p.Out.Host = f.name
			// ReverseProxy removes the forwarding headers, so X-Forwarded-For is restored here. X-Forwarded-Host and
			// Forwarded stay removed, because they can name a host.
			if from, ok := p.In.Header["X-Forwarded-For"]; ok {
				p.Out.Header["X-Forwarded-For"] = from
			}
			if p.In.ProtoMajor == 2 && p.Out.Body != nil {
				// ReverseProxy wraps the body in a reader whose Close cannot interrupt a read, so use the original.
				p.Out.Body = p.In.Body
				keepBody(p.Out)
			}
			for name, value := range headers {
				p.Out.Header[name] = []string{value}
			}
		},
	}
	proxy.ServeHTTP(&flushingWriter{ResponseWriter: w}, r)
}

// urlAt returns a URL at host that takes only the path and the query from a request. The other parts of the request's
// target could name another host. The path keeps its original spelling if possible, because net/url would decode and
// re-encode a path that contains a character such as "|".
func urlAt(host string, r *http.Request) *url.URL {
	u := &url.URL{
		Scheme:     "https",
		Host:       host,
		Path:       r.URL.Path,
		RawPath:    r.URL.RawPath,
		RawQuery:   r.URL.RawQuery,
		ForceQuery: r.URL.ForceQuery,
	}
	path, _, _ := strings.Cut(r.RequestURI, "?")
	isPlainPath := strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "//") && !strings.Contains(path, " ")
	if isPlainPath {
		u.Opaque = path
	}
	return u
}

// refuse responds to a request that is not forwarded. Towards the task's rate limit, the request counts as much as a
// new connection, because no server slows refused requests down.
func (f *forwarder) refuse(w http.ResponseWriter, status int, why string) {
	if f.spend(stepRate/connectionRate) == nil {
		http.Error(w, "ECS has refused this request: "+why+".", status)
		return
	}
	panic(http.ErrAbortHandler) // If the handler just returned, net/http would send the status 200.
}

// fail handles a request to which the host has not responded.
func (f *forwarder) fail(w http.ResponseWriter, _ *http.Request, err error) {
	refused, isRefused := errors.AsType[refusedError](err)
	switch {
	case refused.reason == task.HostTooManyConnections:
		f.refuse(w, http.StatusTooManyRequests, err.Error())
		return
	case isRefused:
		f.refuse(w, http.StatusForbidden, err.Error())
		return
	case errors.Is(err, context.Canceled), errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		// The server has closed its connection, or the request was cancelled. The program's request is aborted too,
		// because the program knows best whether to retry.
		panic(http.ErrAbortHandler)
	}
	// The full text of an OpError or a DNSError would reveal the addresses of the node and of its name server.
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	if errors.As(err, new(*net.DNSError)) {
		err = errors.New("its address could not be looked up")
	}
	http.Error(w, fmt.Sprintf("ECS has got no response from %s: %v.", f.name, err), http.StatusBadGateway)
}

// flushingWriter flushes each part of a response at once. It does not flush the write that completes the
// Content-Length, so that net/http sends that part together with the end of the response.
type flushingWriter struct {
	http.ResponseWriter
	written int64
}

func (w *flushingWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	w.written += int64(n)
	if err == nil && w.Header().Get("Content-Length") != strconv.FormatInt(w.written, 10) {
		err = http.NewResponseController(w.ResponseWriter).Flush()
	}
	return n, err
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *flushingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// buffers is an httputil.BufferPool.
type buffers struct{ pool sync.Pool }

type buffer [32 << 10]byte

func (b *buffers) Get() []byte {
	if used, ok := b.pool.Get().(*buffer); ok {
		return used[:]
	}
	return new(buffer)[:]
}

func (b *buffers) Put(p []byte) { b.pool.Put((*buffer)(p)) }
