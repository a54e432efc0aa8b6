//go:build engine || full

package integration

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// limitedKey returns the cluster as a new key with these ceilings uses it.
func (c *cluster) limitedKey(t *testing.T, ceilings string) *cluster {
	t.Helper()
	status, _, body := c.Call(0, http.MethodPost, "/v2/keys", `{"role":"run","rate":0,`+ceilings+`}`)
	if status != http.StatusCreated {
		t.Fatalf("got %d %s", status, body)
	}
	k := harness.DecodeJSON[api.Key](t, body)
	return &cluster{c.WithKey(k.ID, k.Secret)}
}

func TestAnExpiringIdempotencyKeyPassesNoCeiling(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t).limitedKey(t, `"networks":["none"]`)
	submit := func(i int, r api.TaskRequest) (int, []byte) {
		status, _, body := c.Call(i, http.MethodPost, "/v2/tasks", r, api.HeaderIdempotencyKey, "k")
		return status, body
	}
	if status, body := submit(0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("true"), Retention: api.Duration(time.Second)}); status != http.StatusAccepted {
		t.Fatalf("got %d %s", status, body)
	}
	var callers sync.WaitGroup
	for i := range 6 {
		callers.Go(func() {
			status, body := http.StatusConflict, []byte(nil)
			for limit := time.Now().Add(time.Minute); status == http.StatusConflict && time.Now().Before(limit); {
				status, body = submit(i, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("true"), Network: "egress"})
			}
			if status != http.StatusForbidden {
				t.Errorf("got %d %s after the key had expired, want 403", status, body)
			}
		})
	}
	callers.Wait()
}

func TestNoGracePeriodExtendsTheLongestRun(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t).limitedKey(t, `"max_run":"3s"`)
	const stubborn = "trap '' TERM; echo up; while :; do sleep 1; done"
	_, errOut, code := c.Ecsctl("run", "-d", "--timeout", "3s", "--stop-timeout", "1h", harness.Busybox, "sh", "-c", stubborn)
	if code != 125 || !strings.Contains(errOut, "may be at most 10s, not 1h") {
		t.Errorf("a grace period of an hour: got exit %d, %s, want it refused with the longest one", code, errOut)
	}

	id := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh(stubborn), Timeouts: api.Timeouts{Grace: new(api.Duration(time.Second))}}).ID
	harness.Within(t, 20*time.Second, "it runs", func() bool {
		return c.Task(0, id).State != api.StatePending && c.Task(0, id).State != api.StateAssigned
	})
	if status, _, body := c.Call(0, http.MethodPost, "/v2/tasks/"+id+"/cancel?grace=1h", nil); status != http.StatusAccepted {
		t.Fatalf("cancel: got %d %s", status, body)
	}
	got := c.Await(t, id, 20*time.Second)
	if string(harness.Content(t, got.Stdout)) != "up\n" || got.StopExitCode != nil || got.Times.Run == nil || *got.Times.Run < 3900 || *got.Times.Run > 8000 {
		t.Errorf("got %s (%s) with %+v, want it killed after its run limit and its own grace period", got.Outcome, got.Reason, got.Times)
	}
}
