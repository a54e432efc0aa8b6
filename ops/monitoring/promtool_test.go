//go:build full

package monitoring

import (
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ecs/internal/telemetry/measure"
)

// promtool runs Prometheus's tool, which test/scripts/setup/promtool.sh downloads.
func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	path, err := filepath.Abs("../../bin/tools/promtool")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		if path, err = exec.LookPath("promtool"); err != nil {
			t.Fatal("promtool is missing; run: test/scripts/setup/promtool.sh")
		}
	}
	cmd := exec.Command(path, args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestAlertsFireWhenTheyShould(t *testing.T) {
	promtool(t, "", "test", "rules", "alerts_test.yaml")
}

// Names, units and help texts follow Prometheus's conventions.
func TestMetricsAreConventional(t *testing.T) {
	for _, program := range []string{measure.Control, measure.Agent} {
		m := measure.NewMetrics(program, false)
		m.Observe(func(set func(string, float64, ...string)) {
			for _, d := range measure.Definitions() {
				if d.Observed() && (d.Program == "" || d.Program == program) {
					set(d.Name, 1, d.Labels...)
				}
			}
		})
		rec := httptest.NewRecorder()
		m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics", nil))
		promtool(t, rec.Body.String(), "check", "metrics")
	}
}
