package measure

import (
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/armon/go-metrics"
)

var update = flag.Bool("update", false, "write docs/reference/metrics.md")

const pageHead = "# Metrics\n\n" +
	"<!-- `make reference` writes this page from internal/telemetry/measure/definitions.go. Change that file, not the page. -->\n\n" +
	"[Monitor a cluster](../operate/monitoring.md) explains how to collect these metrics and set up alerts.\n\n" +
	"| metric | type | on | labels | meaning |\n|---|---|---|---|---|\n"

// The documentation has the metrics that are exported, and no others.
func TestDocumentedMetricsAreTheExportedOnes(t *testing.T) {
	const path = "../../../docs/reference/metrics.md"
	var want strings.Builder
	want.WriteString(pageHead)
	for _, d := range Definitions() {
		on := "all"
		if d.Program != "" {
			on = "`" + d.Program + "`"
		}
		fmt.Fprintf(&want, "| `%s` | %s | %s | %s | %s |\n", d.Name, d.Kind, on, strings.Join(d.Labels, ", "), d.Help)
	}
	if *update {
		if err := os.WriteFile(path, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(text) != want.String() {
		t.Errorf("%s is outdated: run `make reference`", path)
	}
}

func TestMeasurementsGetConventionalNamesAndUnits(t *testing.T) {
	m := NewMetrics(Control, false)
	m.Sink.AddSampleWithLabels([]string{"http", "duration_ms"}, 250, []metrics.Label{{Name: "route", Value: "/v2/tasks"}})
	m.Sink.IncrCounterWithLabels([]string{"http", "requests"}, 1, []metrics.Label{{Name: "status", Value: "200"}, {Name: "route", Value: "/"}, {Name: "method", Value: "GET"}})
	m.Sink.IncrCounter([]string{"raft", "apply"}, 1)
	m.Observe(func(set func(string, float64, ...string)) { set("ecs_tasks", 7, "waiting") })
	text := exported(t, m)
	for _, want := range []string{
		`ecs_http_request_duration_seconds_sum{route="/v2/tasks"} 0.25`,
		`ecs_http_requests_total{method="GET",route="/",status="200"} 1`,
		`ecs_tasks{state="waiting"} 7`, "ecs_tasks_placed_total 0", "# HELP ecs_tasks Stored tasks",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("got no %s", want)
		}
	}
	for _, unwanted := range []string{"duration_ms", "ecs_raft_apply", "ecs_agent_"} {
		if strings.Contains(text, unwanted) {
			t.Errorf("got %s, which is an old name or another program's", unwanted)
		}
	}
}

// A value that is not defined must not hide the others.
func TestUndefinedGaugeHidesNoOther(t *testing.T) {
	m := NewMetrics(Agent, false)
	m.Observe(func(set func(string, float64, ...string)) {
		set("ecs_unheard_of", 1)
		set("ecs_disk_free_bytes", 5, "/")
	})
	if text := exported(t, m); !strings.Contains(text, `ecs_disk_free_bytes{path="/"} 5`) || strings.Contains(text, "unheard") {
		t.Errorf("got\n%s", text)
	}
}

func exported(t *testing.T, m *Metrics) string {
	t.Helper()
	rec := httptest.NewRecorder()
	m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics", nil))
	return rec.Body.String()
}
