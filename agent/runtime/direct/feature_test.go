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

// A probe can fail by accident, for example if ecs-tasks.service is stopped while it runs. That must
// not end direct starts until the agent's next restart, and a lasting failure must not be probed for ever.
func TestAFailedProbeIsRepeatedOnce(t *testing.T) {
	for _, tt := range []struct {
		name       string
		failures   int32
		wantDirect bool
	}{{"passing failure", 1, true}, {"lasting failure", 100, false}} {
		t.Run(tt.name, func(t *testing.T) {
			c := rootEngine(t)
			g := newGate(t, c)
			var probes atomic.Int32
			g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
				fails := strings.HasSuffix(r.URL.Path, "/images/create") && probes.Add(1) <= tt.failures
				if fails {
					http.Error(w, `{"message":"device or resource busy"}`, http.StatusInternalServerError)
				}
				return fails
			})
			r := runtimeWith(t, direct.Config{Host: g.host, Cluster: newCluster(t, c), Node: "n1", Mode: direct.ModeAuto, StateDir: stateDir(t)})
			if e, err := r.Probe(t.Context()); err != nil || !strings.Contains(e.DirectWhy, "busy") {
				t.Fatalf("after the first probe: got %+v, %v; want its failure as the reason against direct starts", e, err)
			}
			for range 2 {
				if e, err := r.Probe(t.Context()); err != nil || (e.Direct != "") != tt.wantDirect || probes.Load() != 2 {
					t.Errorf("got %+v, %v after %d probes; want 2 probes, and direct starts: %v", e, err, probes.Load(), tt.wantDirect)
				}
			}
		})
	}
}
