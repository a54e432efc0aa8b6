//go:build engine || full

package integration

import (
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
)

// TestKilledAgentsTasksEndWithTheirLeases kills an agent with SIGKILL while it runs two tasks.
func TestKilledAgentsTasksEndWithTheirLeases(t *testing.T) {
	c := sharedCluster(t)
	const longerLease = 15 * time.Second
	start := func(delivery string, lease time.Duration, zones ...string) api.Task {
		id := c.start(t, 0, api.TaskRequest{Image: busybox, Command: sh("sleep 1000"), Delivery: delivery, Lease: api.Duration(lease),
			Placement: api.Placement{Zones: zones}}).ID
		t.Cleanup(func() {
			c.cancel(t, 0, id)
			c.await(t, id, time.Minute)
		})
		within(t, 30*time.Second, "the "+delivery+" task runs", func() bool { return c.task(0, id).State == api.StateRunning })
		return c.task(0, id)
	}
	again := start(api.DeliveryAtLeastOnce, 0, "a", "b")
	once := start(api.DeliveryAtMostOnce, longerLease, again.Zone)
	first, second := c.containerOf(t, again.ID), c.containerOf(t, once.ID)
	if len(first.processes()) == 0 || len(second.processes()) == 0 {
		t.Fatal("the programs are not found in their containers")
	}

	agent, killed := c.agentIn(t, again.Zone), time.Now()
	signal(t, agent.PID, syscall.SIGKILL)
	c.without(t, agent, func() {
		within(t, time.Minute, "the at-least-once task runs elsewhere", func() bool {
			now := c.task(0, again.ID)
			return len(now.Attempts) == 2 && now.State == api.StateRunning && now.Zone != again.Zone
		})
		if took := time.Since(killed); took < lease {
			t.Errorf("placed again after %s, before lease and margin were over", took)
		}
		if len(first.processes()) > 0 {
			t.Error("the first attempt still runs beside the second")
		}
		lost := c.await(t, once.ID, time.Minute)
		if lost.Outcome != api.OutcomeNodeLost || len(lost.Attempts) != 1 {
			t.Errorf("got %s after %d attempts (%s), want node_lost after 1", lost.Outcome, len(lost.Attempts), lost.Reason)
		}
		if took := time.Since(killed); took < longerLease {
			t.Errorf("declared lost after %s, before its own lease of %s", took, longerLease)
		}
		if len(second.processes()) > 0 {
			t.Error("a task that was declared lost still runs")
		}
	})
}
