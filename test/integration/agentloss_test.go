//go:build engine || full

package integration

import (
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// TestKilledAgentsTasksEndWithTheirLeases kills an agent with SIGKILL while it runs two tasks.
func TestKilledAgentsTasksEndWithTheirLeases(t *testing.T) {
	c := sharedCluster(t)
	const longerLease = 15 * time.Second
	start := func(delivery string, lease time.Duration, zones ...string) api.Task {
		id := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("sleep 1000"), Delivery: delivery, Lease: api.Duration(lease),
			Placement: api.Placement{Zones: zones}}).ID
		t.Cleanup(func() {
			c.Cancel(t, 0, id)
			c.Await(t, id, time.Minute)
		})
		harness.Within(t, 30*time.Second, "the "+delivery+" task runs", func() bool { return c.Task(0, id).State == api.StateRunning })
		return c.Task(0, id)
	}
	again := start(api.DeliveryAtLeastOnce, 0, "a", "b")
	once := start(api.DeliveryAtMostOnce, longerLease, again.Zone)
	first, second := c.ContainerOf(t, again.ID), c.ContainerOf(t, once.ID)
	if len(first.Processes()) == 0 || len(second.Processes()) == 0 {
		t.Fatal("the programs are not found in their containers")
	}

	agent, killed := c.agentIn(t, again.Zone), time.Now()
	harness.Signal(t, agent.PID, syscall.SIGKILL)
	c.without(t, agent, func() {
		harness.Within(t, time.Minute, "the at-least-once task runs elsewhere", func() bool {
			now := c.Task(0, again.ID)
			return len(now.Attempts) == 2 && now.State == api.StateRunning && now.Zone != again.Zone
		})
		if took := time.Since(killed); took < harness.Lease {
			t.Errorf("placed again after %s, before lease and margin were over", took)
		}
		if len(first.Processes()) > 0 {
			t.Error("the first attempt still runs beside the second")
		}
		lost := c.Await(t, once.ID, time.Minute)
		if lost.Outcome != api.OutcomeNodeLost || len(lost.Attempts) != 1 {
			t.Errorf("got %s after %d attempts (%s), want node_lost after 1", lost.Outcome, len(lost.Attempts), lost.Reason)
		}
		if took := time.Since(killed); took < longerLease {
			t.Errorf("declared lost after %s, before its own lease of %s", took, longerLease)
		}
		if len(second.Processes()) > 0 {
			t.Error("a task that was declared lost still runs")
		}
	})
}
