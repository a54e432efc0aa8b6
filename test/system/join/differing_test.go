package join

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestANewControlNodeDropsNoSettingSilently(t *testing.T) {
	t.Parallel()
	audit := filepath.Join(t.TempDir(), "audit.log")
	first := newCluster(t, "e2b_isolation: gvisor\nregistries: [allowed.example]\naudit_log: "+audit+"\n")
	second := newNode(t)
	second.set("registries: [other.example]\n")
	second.start()
	second.joins(first.token("control"), first.url())
	if text, err := os.ReadFile(second.in("etc/control.cluster.yaml")); err != nil || !strings.Contains(string(text), "e2b_isolation: gvisor\n") {
		t.Errorf("the new node has not copied the isolation: %v\n%s", err, text)
	}
	reports := func(args ...string) bool {
		out, _ := first.asAdmin(args...)
		return strings.Contains(out, "differ in the setting registries")
	}
	within(t, 20*time.Second, "a report of the difference", func() bool { return reports("cluster", "status") })
	if !reports("doctor", "--cluster") || !reports("cluster", "settings") {
		t.Error("doctor or the list of settings does not report the difference")
	}

	if out, code := first.asAdmin("cluster", "set", "registries=allowed.example", "--endpoint", second.url()); code != 0 || reports("cluster", "status") {
		t.Fatalf("got %d %s, want the difference gone", code, out)
	}
	if out, code := first.asAdmin("--endpoint", second.url(), "run", "-d", "other.example/app"); code == 0 || !strings.Contains(out, "not allowed in this cluster") {
		t.Errorf("got %d %s for a forbidden image", code, out)
	}
	if text, err := os.ReadFile(audit); err != nil || !strings.Contains(string(text), `"settings":{"registries":"allowed.example"}`) {
		t.Errorf("the new node has no audit record of the change: %v\n%s", err, text)
	}
}
