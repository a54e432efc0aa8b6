//go:build engine || full

package integration

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// prints runs ecsctl, which must succeed, and returns its standard output.
func (c *cluster) prints(t *testing.T, args ...string) string {
	t.Helper()
	out, errOut, code := c.Ecsctl(args...)
	if code != 0 {
		t.Fatalf("ecsctl %s: exit %d: %s", strings.Join(args, " "), code, errOut)
	}
	return out
}

func TestTheWorkOfALeakedKeyIsFoundAndStopped(t *testing.T) {
	t.Parallel()
	admin := sharedCluster(t)
	leaked, mate := admin.limitedKey(t, `"team":"leaky"`), admin.limitedKey(t, `"team":"leaky"`)
	stubborn := api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("trap '' TERM; sleep 600"), Timeouts: api.Timeouts{Grace: new(api.Duration(time.Hour))}}
	stolen, honest := leaked.Start(t, 0, stubborn), mate.Start(t, 0, stubborn)
	defer admin.Ecsctl("kill", stolen.ID, honest.ID)
	harness.Within(t, time.Minute, "it runs", func() bool { return admin.Task(0, stolen.ID).State == api.StateRunning })
	key := stolen.SubmittedBy
	if out := admin.prints(t, "tasks", "ls", "--owner", key); !strings.Contains(out, stolen.ID) || strings.Contains(out, honest.ID) {
		t.Fatalf("the list of the key's tasks is\n%s", out)
	}
	if out := admin.prints(t, "keys", "revoke", "--stop", key); !strings.Contains(out, "tasks: 1,") {
		t.Errorf("got %s", out)
	}
	if got, other := admin.Await(t, stolen.ID, 20*time.Second), admin.Task(0, honest.ID); !strings.Contains(got.Reason, "key was revoked") || other.Finished() {
		t.Errorf("the key's task is %s (%s), and its colleague's is %s", got.Outcome, got.Reason, other.State)
	}
}

func TestDeletingATaskMakesRoomBelowTheCeiling(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t).limitedKey(t, `"max_stored":"1MiB","max_running":1`)
	large := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("head -c 2000000 /dev/zero; sleep 600")})
	small := api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("echo hi")}
	next := c.Start(t, 0, small)
	harness.Within(t, time.Minute, "it has printed", func() bool {
		_, _, body := c.Call(0, http.MethodGet, "/v2/tasks/"+large.ID+"/output", nil, api.HeaderPartial, "true")
		return len(body) == 1<<20
	})
	c.prints(t, "kill", large.ID)
	if status, _, body := c.Call(0, http.MethodPost, "/v2/tasks", small); status != http.StatusForbidden || !strings.Contains(string(body), "ecsctl tasks rm") {
		t.Errorf("got %d %s at the ceiling", status, body)
	}
	if out := c.prints(t, "inspect", next.ID); !strings.Contains(out, "--max-stored") {
		t.Errorf("the next task does not wait for the ceiling:\n%s", out)
	}
	c.prints(t, "tasks", "rm", large.ID)
	c.Await(t, next.ID, time.Minute)
	report := harness.DecodeJSON[api.UsageReport](t, []byte(c.prints(t, "usage", "--json")))
	if got := report.Owners[0]; got.Total.Tasks != 2 || got.StoredBytes != 3 || got.Total.ReservedCPUSeconds == 0 {
		t.Errorf("got %+v", got)
	}
}
