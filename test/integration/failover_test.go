//go:build engine || full

package integration

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

var failovers = flag.Int("failovers", 2, "how often TestALostLeaderLosesNoTask kills the leader")

// TestALostLeaderLosesNoTask kills the leader while a client submits tasks, and logs how soon one is accepted again.
func TestALostLeaderLosesNoTask(t *testing.T) {
	c := sharedCluster(t)
	ids := make(map[string]string) // by key
	for round := range *failovers {
		c.bystand(t, ids, fmt.Sprint(t.Name(), "-before-", round))
		c.without(t, c.KillLeader(t), func() {
			key, n, killed := fmt.Sprint(t.Name(), "-after-", round), 0, time.Now()
			harness.Within(t, time.Minute, "a task is accepted without the old leader", func() bool {
				n++
				ids[key] = c.tryOnce(n, key)
				return ids[key] != ""
			})
			t.Logf("accepted after %s", time.Since(killed).Round(time.Millisecond))
		})
	}
	c.noneLostNoneDoubled(t, ids)
}

// bystand submits some tasks with keys. A busy engine can run them within one round;
// otherwise many rounds would create a long queue.
func (c *cluster) bystand(t *testing.T, ids map[string]string, prefix string) {
	t.Helper()
	var mu sync.Mutex
	harness.ForEach(3, 3, func(n int) {
		key := fmt.Sprintf("%s-%d", prefix, n)
		id := ""
		for tries := 0; id == "" && tries < 100; tries++ {
			id = c.tryOnce(n+tries, key)
		}
		mu.Lock()
		defer mu.Unlock()
		if ids[key] = id; id == "" {
			t.Errorf("key %s was not accepted in 100 calls", key)
		}
	})
}

// tryOnce submits a task with a key to one node and returns its id if it was accepted.
func (c *cluster) tryOnce(endpoint int, key string) string {
	req := api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("true"), Labels: map[string]string{"key": key}}
	status, _, body := c.Call(endpoint, http.MethodPost, "/v2/tasks", req, api.HeaderIdempotencyKey, key)
	var task api.Task
	if (status == http.StatusAccepted || status == http.StatusOK) && json.Unmarshal(body, &task) == nil {
		return task.ID
	}
	return ""
}

// noneLostNoneDoubled checks that each accepted task succeeds, is the same on every node,
// and is the only one with its key.
func (c *cluster) noneLostNoneDoubled(t *testing.T, ids map[string]string) {
	t.Helper()
	queue := 2*time.Minute + time.Duration(len(ids))*time.Second // a slow engine runs one per second
	for key, id := range ids {
		if got := c.Await(t, id, queue); got.Outcome != api.OutcomeExited || harness.CodeOf(got) != "0" {
			t.Errorf("key %s: got %s %s (%s), want exited 0", key, got.Outcome, harness.CodeOf(got), got.Reason)
		}
		if again := c.tryOnce(len(key), key); again != id {
			t.Errorf("key %s is task %q, was task %s", key, again, id)
		}
	}
	byKey := make(map[string]string)
	for _, task := range c.List(t) {
		key := task.Spec.Labels["key"]
		if other, twice := byKey[key]; twice && key != "" {
			t.Errorf("key %s is tasks %s and %s", key, other, task.ID)
		}
		byKey[key] = task.ID
	}
}

// TestAReadSeesAWriteThroughAnotherNode submits a task through one node, cancels it
// through the next and immediately reads it through the third.
func TestAReadSeesAWriteThroughAnotherNode(t *testing.T) {
	c := sharedCluster(t)
	for i := range 30 {
		task := c.Start(t, i, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("sleep 30"), Placement: api.Placement{Zones: []string{"a"}}})
		if got := c.Task(i+1, task.ID); got.ID != task.ID {
			t.Errorf("read through another node: got %q", got.ID)
		}
		c.Cancel(t, i+1, task.ID)
		if got := c.Task(i+2, task.ID); got.Stopping == "" && got.State != api.StateFinished {
			t.Errorf("a cancellation through another node is not visible: %s", got.State)
		}
	}
}
