//go:build full

package system

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// An operator labels one agent and reserves the other, with a restart that keeps their registrations.
func TestLabelsAndReservedNodes(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "2", "--zones", "a")
	agents := c.Agents()
	for i, setting := range []string{"labels: [disk=ssd]\n", "team: ci\n"} {
		file := filepath.Join(c.Dir, agents[i].Name, "config.yaml")
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, append(text, setting...), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		harness.Signal(t, agents[i].PID, syscall.SIGHUP)
		c.Restart(t, agents[i])
	}
	harness.Within(t, 30*time.Second, "the nodes show their settings", func() bool {
		out, _, _ := c.Ecsctl("nodes", "ls")
		return strings.Contains(out, "disk=ssd") && strings.Contains(out, " ci ")
	})
	_, _, body := c.Call(0, http.MethodPost, "/v2/keys", `{"role":"run","team":"ci"}`)
	key := harness.DecodeJSON[api.Key](t, body)
	team := &cluster{c.WithKey(key.ID, key.Secret)}
	for _, tt := range []struct {
		as         *cluster
		constraint string
		want       harness.Node
	}{{c, "node.zone==a", agents[0]}, {team, "node.team", agents[1]}, {team, "disk in (ssd,nvme)", agents[0]}} {
		made := tt.as.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("true"), Placement: api.Placement{Constraints: []string{tt.constraint}}})
		if got := tt.as.Await(t, made.ID, time.Minute); harness.CodeOf(got) != "0" || got.NodeName != tt.want.Name {
			t.Errorf("%s: got %s on %s, want it to run on %s", tt.constraint, got.Outcome, got.NodeName, tt.want.Name)
		}
	}
	for flag, want := range map[string]string{
		"--constraint=!disk":   "1 does not meet its constraints (!disk), 1 is reserved for another team",
		"--constraint=cores>4": "NAME==VALUE",
	} {
		if _, said, code := c.Ecsctl("run", flag, harness.Busybox, "true"); code != 125 || !strings.Contains(said, want) {
			t.Errorf("%s: got %d, %q; want 125 and %q", flag, code, said, want)
		}
	}
}
