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

// refusedMethods would send the request back with its headers, or open a tunnel.
var refusedMethods = []string{http.MethodTrace, "TRACK", http.MethodConnect}

// forwarder sends the requests of one opened connection to its host, with the task's present headers. The host is the one
// that the handshake has named. Nothing in a request can choose another one, and redirects go back to the program.
type forwarder struct {
	*origin
	transport *http.Transport
}

func newForwarder(o *origin) *forwarder {
	transport := &http.Transport{DialTLSContext: o.dialTLS, ForceAttemptHTTP2: true, DisableCompression: true, MaxResponseHeaderBytes: 4 * maxHead,
		MaxConnsPerHost: 1, ExpectContinueTimeout: time.Second,
		HTTP2: &http.HTTP2Config{MaxReadFrameSize: http2Frame, MaxReceiveBufferPerStream: responseWindow}}
	return &forwarder{o, transport}
}

// ServeHTTP implements http.Handler.
func (f *forwarder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !f.work.enter() {
		return
	}
	defer f.work.leave()
	headers, _ := f.headers.of(f.name)
	switch asked, _ := hostlist.Name(strings.TrimSuffix(r.Host, ":443")); {
	case slices.Contains(refusedMethods, strings.ToUpper(r.Method)):
		f.refuse(w, http.StatusMethodNotAllowed, fmt.Sprintf("its method could reveal the secret that is added to requests to %s", f.name))
	case asked != f.name:
		f.refuse(w, http.StatusMisdirectedRequest, fmt.Sprintf("a secret is added to the requests of this connection, so their header Host must be %s", f.name))
	case headers.Missing != "":
		_ = f.policy.refuse(f.name, task.HostNoSecret)
		f.refuse(w, http.StatusForbidden, headers.Missing)
	case r.ProtoMajor == 1:
		f.forwardHTTP1(w, r, headers.Values)
	default:
		release, err := f.takeSlot(&f.oneStream) // a stream can hold as much memory as a connection
		if err != nil {
			f.fail(w, r, err)
			return
		}
		defer release()
		f.forward(w, r, headers.Values)
	}
}

// forwardHTTP1 forwards a request of HTTP/1, and turns off those habits of net/http's server that a direct connection does not have.
func (f *forwarder) forwardHTTP1(w http.ResponseWriter, r *http.Request, headers map[string]string) {
	// The server cancels a request when the program stops sending, but a program may close or end right after its request.
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	defer cancel()
	defer context.AfterFunc(f.life, cancel)()
	defer context.AfterFunc(r.Context(), func() { _ = wait.Sleep(ctx, drainTimeout); cancel() })()
	// The server would close the request's body when the response begins, which breaks a streamed response.
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // the server of HTTP/1 supports it
	defer r.Body.Close()
	f.forward(w, r.WithContext(ctx), headers)
	if r.ContentLength != 0 && r.Header.Get("Upgrade") == "" { // closing the body may wait for a program that waits for the response
		_ = control.Flush()
	}
}

func (f *forwarder) forward(w http.ResponseWriter, r *http.Request, headers map[string]string) {
	w.Header()["Content-Type"] = nil // net/http would guess one
	proxy := httputil.ReverseProxy{Transport: f.transport, BufferPool: &f.service.buffers, ErrorLog: silent, ErrorHandler: f.fail,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL, p.Out.Host = urlAt(f.name, p.In), f.name
			if from, ok := p.In.Header["X-Forwarded-For"]; ok { // ReverseProxy removes it; X-Forwarded-Host and Forwarded stay removed, because they can name a host
				p.Out.Header["X-Forwarded-For"] = from
			}
			if p.In.ProtoMajor == 2 && p.Out.Body != nil {
				p.Out.Body = p.In.Body // the proxy's wrapper cannot interrupt a read
				keepBody(p.Out)
			}
			for name, value := range headers {
				p.Out.Header[name] = []string{value}
			}
		}}
	proxy.ServeHTTP(&eager{ResponseWriter: w}, r)
}

// urlAt returns a URL with only the path and the query of a request. The rest of a request's target could name another host. The
// path keeps its spelling if possible, because net/url would decode and encode one that has a character such as "|".
func urlAt(host string, r *http.Request) *url.URL {
	u := &url.URL{Scheme: "https", Host: host, Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery, ForceQuery: r.URL.ForceQuery}
	if path, _, _ := strings.Cut(r.RequestURI, "?"); strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "//") && !strings.Contains(path, " ") {
		u.Opaque = path
	}
	return u
}

// refuse answers a request that is not sent. It counts towards the task's rate like a new connection, because no server slows such requests down.
func (f *forwarder) refuse(w http.ResponseWriter, status int, why string) {
	if f.spend(stepRate/connectionRate) == nil {
		http.Error(w, "ECS has refused this request: "+why+".", status)
		return
	}
	panic(http.ErrAbortHandler) // an empty response would have the status 200
}

// fail answers a request to which the host has not responded.
func (f *forwarder) fail(w http.ResponseWriter, _ *http.Request, err error) {
	switch refused, ok := errors.AsType[refusedError](err); {
	case refused.reason == task.HostTooManyConnections:
		f.refuse(w, http.StatusTooManyRequests, err.Error())
		return
	case ok:
		f.refuse(w, http.StatusForbidden, err.Error())
		return
	case errors.Is(err, context.Canceled), errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		// A client knows best whether to repeat a request when the server has closed its connection.
		panic(http.ErrAbortHandler)
	}
	// These errors would tell the addresses of the node and of its name server.
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	if errors.As(err, new(*net.DNSError)) {
		err = errors.New("its address could not be looked up")
	}
	http.Error(w, fmt.Sprintf("ECS has got no response from %s: %v.", f.name, err), http.StatusBadGateway)
}

// eager sends each part of a response at once. It leaves the last part to the server, which sends it together with the end.
type eager struct {
	http.ResponseWriter
	written int64
}

func (e *eager) Write(p []byte) (int, error) {
	n, err := e.ResponseWriter.Write(p)
	if e.written += int64(n); err == nil && e.Header().Get("Content-Length") != strconv.FormatInt(e.written, 10) {
		err = http.NewResponseController(e.ResponseWriter).Flush()
	}
	return n, err
}

// Unwrap is for http.ResponseController.
func (e *eager) Unwrap() http.ResponseWriter { return e.ResponseWriter }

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
