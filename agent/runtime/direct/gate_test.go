//go:build engine || full

package direct_test

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/client"

	"ecs/agent/runtime/direct"
)

// gate is a proxy between a runtime and the engine that simulates faults.
type gate struct {
	host string
	stop func() // as if the engine had died
	// cut ends the request that waits for the first container, as a restart of the engine does. That request
	// is made beside the start, and may arrive after the program's output.
	cut func()
	// fault, if set, receives every request first and reports whether it has handled it.
	fault atomic.Pointer[func(pass http.Handler, w http.ResponseWriter, r *http.Request) bool]
}

func newGate(t *testing.T, c *client.Client) *gate {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "e.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	g := &gate{host: "unix://" + socket}
	engine, err := client.ParseHostURL(c.DaemonHost())
	if err != nil {
		t.Fatal(err)
	}
	pass := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: client.DummyHost})
	pass.FlushInterval = -1
	pass.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	pass.Transport = &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, engine.Scheme, engine.Host+engine.Path)
		}}
	ctx, cancel := context.WithCancel(context.Background())
	waits := make(chan func(), 1) // has what ends the first request that waits for a container
	server := &http.Server{
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    pass.ErrorLog,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if f := g.fault.Load(); f != nil && (*f)(pass, w, r) {
				return
			}
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			if strings.HasSuffix(r.URL.Path, "/wait") {
				select {
				case waits <- func() { cancel(); <-r.Context().Done() }:
				default:
				}
			}
			pass.ServeHTTP(w, r.WithContext(ctx))
		}),
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	g.stop = func() { cancel(); server.Close() }
	g.cut = func() { (<-waits)() }
	t.Cleanup(func() { g.stop(); <-served })
	return g
}

func (g *gate) spoil(f func(pass http.Handler, w http.ResponseWriter, r *http.Request) bool) {
	g.fault.Store(&f)
}

func (g *gate) runtime(t *testing.T, cluster string) *direct.Runtime {
	return runtimeWith(t, direct.Config{Host: g.host, Cluster: cluster, Node: "n1", StateDir: stateDir(t)})
}
