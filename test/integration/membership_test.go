//go:build engine || full

package integration

import (
	"encoding/json"
	"net/http"
	"slices"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestAnAgentJoinsByGossipSharesTheWorkAndLeaves(t *testing.T) {
	t.Parallel()
	c := &cluster{harness.Own(t, "--controls", "1", "--agents", "1", "--zones", "a")}
	stdout, stderr, code := c.Ecsctl("dev", "add", "--agents", "1", "--zone", "b", "--json", "--dir", c.Dir)
	if code != 0 {
		t.Fatalf("add an agent: got status %d: %s", code, stderr)
	}
	c.Nodes = harness.DecodeJSON[harness.Cluster](t, []byte(stdout)).Nodes
	added := c.agentIn(t, "b")
	for _, n := range c.Nodes {
		for _, path := range []string{"/livez", "/readyz"} {
			if status, _ := healthOf(n, path); status != http.StatusOK {
				t.Errorf("%s of %s: got %d, want 200", path, n.Name, status)
			}
		}
	}
	if zones := c.zonesOfABatch(t); !slices.Equal(zones, []string{"a", "b"}) {
		t.Errorf("a batch has run in the zones %v, want a and b", zones)
	}

	if _, stderr, code := c.Ecsctl("leave", "--node", added.Name); code != 0 {
		t.Fatalf("leave: got status %d: %s", code, stderr)
	}
	harness.Within(t, time.Minute, "the agent has ended", func() bool { return !harness.Alive(added.PID) })
	if zones := c.zonesOfABatch(t); !slices.Equal(zones, []string{"a"}) {
		t.Errorf("after the agent has left, a batch has run in the zones %v, want only a", zones)
	}
}

// A load balancer must stop using a control node that cannot serve, but systemd must not restart it.
func TestAControlNodeWithoutALeaderIsAliveButNotReady(t *testing.T) {
	t.Parallel()
	c := &cluster{harness.Own(t, "--controls", "3", "--agents", "1")}
	first, second := c.Nodes[0], c.Nodes[1]
	for _, n := range c.Nodes[:3] {
		harness.Signal(t, n.PID, syscall.SIGKILL)
	}
	c.Restart(t, first)
	harness.Within(t, time.Minute, "the node is alive", func() bool {
		status, _ := healthOf(first, "/livez")
		return status == http.StatusOK
	})
	if status, health := healthOf(first, "/readyz"); status != http.StatusServiceUnavailable || len(health.Reasons) == 0 {
		t.Errorf("got %d %+v, want 503 with a reason", status, health)
	}
	c.Restart(t, second)
	harness.Within(t, time.Minute, "the node is ready with a majority", func() bool {
		status, health := healthOf(first, "/readyz")
		return status == http.StatusOK && health.Ready
	})
}

// healthOf asks a health endpoint of a node. The status is 0 if the node does not respond.
func healthOf(n harness.Node, path string) (status int, health api.Health) {
	answer, err := http.Get(n.Health + path)
	if err != nil {
		return 0, health
	}
	defer answer.Body.Close()
	_ = json.NewDecoder(answer.Body).Decode(&health) // only /readyz has this body
	return answer.StatusCode, health
}

// zonesOfABatch runs a batch that is large enough to be spread, and returns the sorted zones of its items.
func (c *cluster) zonesOfABatch(t *testing.T) (zones []string) {
	t.Helper()
	client := c.Client(t)
	request := api.BatchRequest{Task: api.TaskRequest{Image: harness.Busybox, Command: []string{"sleep"}}}
	batch, err := client.SubmitBatch(t.Context(), request, slices.Repeat([]api.BatchItem{{Args: []string{"0.5"}}}, 10), "")
	if err != nil {
		t.Fatal(err)
	}
	for result, err := range client.FollowBatch(t.Context(), batch.ID, api.ResultOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		item := c.Task(0, result.Task)
		if harness.CodeOf(item) != "0" {
			t.Errorf("got %s (%s), want exit code 0", item.Outcome, item.Reason)
		}
		zones = append(zones, item.Zone)
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}
