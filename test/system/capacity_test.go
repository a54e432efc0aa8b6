//go:build full

package system

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// An operator changes an agent's CPUs, with restarts that keep its registration and its tasks.
func TestAChangedCapacityCounts(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--agent-cpus", "0.25")
	shows := func(freeOfAll string) {
		t.Helper()
		harness.Within(t, 30*time.Second, "the free CPUs are "+freeOfAll, func() bool {
			out, _, _ := c.Ecsctl("nodes", "ls")
			return strings.Contains(out, " "+freeOfAll+" ")
		})
	}
	setCPUs := func(cpus string) {
		t.Helper()
		agent := c.Agents()[0]
		file := filepath.Join(c.Dir, agent.Name, "config.yaml")
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, regexp.MustCompile(`(?m)^cpus:.*`).ReplaceAll(text, []byte("cpus: "+cpus)), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		harness.Signal(t, agent.PID, syscall.SIGHUP)
		c.Restart(t, agent)
	}
	start := func() string { // a task reserves 0.25 CPUs
		return c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("exec sleep 600")}).ID
	}
	runs := func(id string) bool {
		_, _, body := c.Call(0, http.MethodGet, "/v2/tasks/"+id, "")
		return harness.DecodeJSON[api.Task](t, body).State == "running"
	}
	first, second := start(), start()
	harness.Within(t, time.Minute, "the first task runs", func() bool { return runs(first) })
	shows("0 of 0.25")

	setCPUs("1")
	shows("0.5 of 1")
	harness.Within(t, time.Minute, "the waiting task runs", func() bool { return runs(second) })

	setCPUs("0.25")
	shows("0 of 0.25")
	if _, said, code := c.Ecsctl("run", "--cpus", "0.5", harness.Busybox, "true"); code != 125 || !strings.Contains(said, "the largest has 250m CPU") {
		t.Errorf("a task that fits only the old capacity: got %d, %q; want 125 and the new capacity", code, said)
	}
	if !runs(first) || !runs(second) {
		t.Error("the lower capacity has ended a running task")
	}
}
