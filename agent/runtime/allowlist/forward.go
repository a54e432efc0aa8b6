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

// refusedMethods are the HTTP methods with which a program could learn the secret headers that the agent adds. TRACE
// and TRACK make the server echo the request with its headers, and CONNECT opens a tunnel.
var refusedMethods = []string{http.MethodTrace, "TRACK", http.MethodConnect}

// forwarder handles the requests on one TLS connection that the agent decrypts. It adds the task's secret headers to
// each request, and sends the request to the host. Only the server name in the TLS handshake determines that host, so a
// request cannot send the secrets elsewhere. The forwarder does not follow redirects, but returns them to the program.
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
			MaxReceiveBufferPerStream: responseStreamWindow,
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
	hostHeader, _ := hostlist.Name(strings.TrimSuffix(r.Host, ":443"))
	switch {
	case slices.Contains(refusedMethods, strings.ToUpper(r.Method)):
		why := fmt.Sprintf("its method could reveal the secret that is added to requests to %s", f.name)
		f.recordBadRequest()
		f.refuse(w, http.StatusMethodNotAllowed, why)
	case hostHeader != f.name:
		why := fmt.Sprintf("a secret is added to the requests of this connection, so their header Host must be %s",
			f.name)
		f.recordBadRequest()
		f.refuse(w, http.StatusMisdirectedRequest, why)
	case headers.Missing != "":
		_ = f.policy.refuse(f.name, task.HostNoSecret)
		f.refuse(w, http.StatusForbidden, headers.Missing)
	case r.ProtoMajor == 1:
		f.forwardHTTP1(w, r, headers.Values)
	default:
		// An HTTP/2 stream counts towards the task's limit on connections, because a stream can use as much memory as a
		// connection.
		release, err := f.takeConnectionSlot(&f.freeStreamInUse)
		if err != nil {
			f.fail(w, r, err)
			return
		}
		defer release()
		f.forward(w, r, headers.Values)
	}
}

// forwardHTTP1 forwards an HTTP/1 request. It turns off some default behaviours of net/http's server, so that the
// program sees no difference from a direct connection to the host.
func (f *forwarder) forwardHTTP1(w http.ResponseWriter, r *http.Request, headers map[string]string) {
	// net/http cancels a request as soon as the program closes its side of the connection. A program may do that right
	// after sending, and still expect the request to reach the host. The cancellation is therefore delayed by
	// drainTimeout.
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	defer cancel()
	defer context.AfterFunc(f.lifetime, cancel)()
	defer context.AfterFunc(r.Context(), func() {
		_ = wait.Sleep(ctx, drainTimeout)
		cancel()
	})()
	// By default, net/http closes the request's body when the response begins. That would break a response that is
	// streamed while the program is still sending.
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // This cannot fail, because the HTTP/1 server supports full duplex.
	defer r.Body.Close()
	forwarded := r.WithContext(ctx)
	forwarded.Body = io.NopCloser(r.Body) // ReverseProxy would close the body before the flush below.
	f.forward(w, forwarded, headers)
	if r.ContentLength != 0 && r.Header.Get("Upgrade") == "" {
		// This flush avoids a deadlock. The deferred r.Body.Close may wait for the rest of the body, while the program
		// waits for the response before it sends more.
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
			// ReverseProxy has removed the program's Forwarded and X-Forwarded-* headers. X-Forwarded-For is harmless,
			// so it is restored. X-Forwarded-Host and Forwarded stay removed. They could make the server route the
			// request to another host, which would then receive the secret headers that are added below.
			if from, ok := p.In.Header["X-Forwarded-For"]; ok {
				p.Out.Header["X-Forwarded-For"] = from
			}
			if p.In.ProtoMajor == 2 && p.Out.Body != nil {
				keepBody(p.Out)
			}
			for name, value := range headers {
				if name == "Cookie" {
					value = mergeCookies(value, p.Out.Header[name])
				}
				p.Out.Header[name] = []string{value}
			}
		},
	}
	proxy.ServeHTTP(&flushingWriter{ResponseWriter: w}, r)
}

// urlAt returns the URL to which r is forwarded: the given host with the path and query of r. The other parts of r.URL
// are dropped, because they could name another host. If possible, the path goes into URL.Opaque, which keeps net/url
// from re-encoding characters such as "|".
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

// recordBadRequest records that the proxy has rejected an HTTP request, for example because of a forbidden method or a
// wrong Host header. It adds the connection's host to the task's list of refused hosts.
func (f *forwarder) recordBadRequest() {
	// Record nothing if the agent is closing the connection (f.lifetime has ended). The agent then stops reading, and
	// net/http reports a half-read request as malformed. That is not the program's fault.
	if f.lifetime.Err() == nil {
		_ = f.policy.refuse(f.name, task.HostBadRequest)
	}
}

// refuse sends an error response instead of forwarding a request. It throttles the task as much as a new connection
// would. Otherwise a program could keep the agent busy by sending refused requests in a tight loop.
func (f *forwarder) refuse(w http.ResponseWriter, status int, why string) {
	if f.throttle(parseStepRate/connectionRate) == nil {
		http.Error(w, refusalText(why), status)
		return
	}
	// The request is aborted without a response. If the handler simply returned, net/http would send the status 200.
	panic(http.ErrAbortHandler)
}

// fail answers or aborts a request for which the agent has got no response from the host.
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

// flushingWriter flushes a response after each write, so that streamed data reaches the program at once. It skips the
// flush after the write that completes the Content-Length. net/http can then mark the last bytes as the end of the
// stream, instead of sending that mark separately.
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

// buffers implements httputil.BufferPool. It lets requests reuse the buffers through which responses are copied.
type buffers struct{ pool sync.Pool }

type buffer [32 << 10]byte

func (b *buffers) Get() []byte {
	if used, ok := b.pool.Get().(*buffer); ok {
		return used[:]
	}
	return new(buffer)[:]
}

func (b *buffers) Put(p []byte) { b.pool.Put((*buffer)(p)) }
