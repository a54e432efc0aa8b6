package measure

import (
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/armon/go-metrics"
)

func TestMetricsOfLibrariesLandInTheSameRegistry(t *testing.T) {
	m := NewMetrics(Control, true)
	m.Sink.IncrCounter([]string{"own"}, 3)
	metrics.IncrCounter([]string{"raft", "apply"}, 2)
	rec := httptest.NewRecorder()
	m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{"ecs_own 3", "ecs_raft_apply 2", "go_goroutines", "process_resident_memory_bytes"} {
		if !strings.Contains(rec.Body.String(), want) {
			t.Errorf("/metrics lacks %q", want)
		}
	}
}

func TestDiscardNeitherFeedsNorReplacesTheRealMetrics(t *testing.T) {
	kept := NewMetrics(Control, true)
	synctest.Test(t, func(*testing.T) { // it fails if a goroutine remains
		m := Discard()
		m.IncrCounter([]string{"unwanted", "counter"}, 1)
		m.AddSample([]string{"unwanted", "sample"}, 1)
	})
	metrics.IncrCounter([]string{"library"}, 2)
	rec := httptest.NewRecorder()
	kept.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics", nil))
	if got := rec.Body.String(); strings.Contains(got, "unwanted") || !strings.Contains(got, "ecs_library 2") {
		t.Errorf("got these metrics, want ecs_library and no unwanted ones:\n%s", got)
	}
}
