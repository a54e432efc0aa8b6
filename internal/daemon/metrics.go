package daemon

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"time"
)

// Metrics are the settings for a daemon's metrics.
type Metrics struct {
	Addr string // where they are served without a key; empty: nowhere
	Old  bool   // also under the names of release 1.0.0
}

// Define declares the settings.
func (m *Metrics) Define(fs *flag.FlagSet) {
	fs.StringVar(&m.Addr, "metrics-addr", "", "`HOST:PORT` for metrics without a key, at /metrics, for Prometheus; empty: none")
	fs.BoolVar(&m.Old, "old-metrics", true, "also export metrics under the names of release 1.0.0")
}

// Check returns an error if the settings can't be used.
func (m *Metrics) Check() error {
	if m.Addr == "" {
		return nil
	}
	return CheckAddr("metrics-addr", m.Addr)
}

// Serve serves the metrics without a key until ctx ends. Without an address it returns at
// once.
func (m *Metrics) Serve(ctx context.Context, handler http.Handler) error {
	if m.Addr == "" {
		return nil
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", handler)
	server := &http.Server{Addr: m.Addr, Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second,
		IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10}
	stopped := context.AfterFunc(ctx, func() { server.Close() })
	defer stopped()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve metrics on --metrics-addr: %w", err)
	}
	return nil
}
