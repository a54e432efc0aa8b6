//go:build full

package direct_test

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/agent/runtime/direct"
)

// If a probe start takes longer than Probe's timeout, Probe succeeds meanwhile and does not begin a second probe.
func TestSlowProbeOutlastsProbes(t *testing.T) {
	c := rootEngine(t)
	g := newGate(t, c)
	var probes atomic.Int32
	slow, proceed := context.WithCancel(t.Context())
	defer proceed()
	g.spoil(func(_ http.Handler, _ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/images/create") {
			probes.Add(1)
		} else if strings.HasSuffix(r.URL.Path, "/start") {
			<-slow.Done()
		}
		return false
	})
	r := runtimeWith(t, direct.Config{Host: g.host, Cluster: newCluster(t, c), Node: "n1", Mode: direct.ModeDirect, StateDir: stateDir(t)})
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if e, err := r.Probe(ctx); err != nil || e.Direct != "" {
			t.Errorf("during the probe: got %+v, %v; want no result and no error", e, err)
		}
	}
	proceed()
	if e, err := r.Probe(t.Context()); err != nil || e.Direct == "" || probes.Load() != 1 {
		t.Errorf("got %+v, %v after %d probes; want direct starts to be available after 1 probe", e, err, probes.Load())
	}
}
