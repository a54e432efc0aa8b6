package simulation_test

import (
	"testing"
	"time"

	"ecs/test/simulation"
)

// A notice moves leadership within seconds. Only if the machine ends, the node fails its health
// check, and it goes on if that does not happen.
func TestNoticesMoveLeadership(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		time.Sleep(time.Minute)
		moves := func(from *simulation.Control, notice func()) {
			t.Helper()
			began := time.Now()
			notice()
			c.Until(2*time.Second, "another node leads", func() bool { l := c.Leader(); return l != nil && l != from })
			if took := time.Since(began); took > 2*time.Second {
				t.Errorf("leadership moved after %s", took)
			}
		}
		first := c.Leader()
		moves(first, first.StepAside)
		if !first.Ready() {
			t.Error("a node that only pauses fails its health check")
		}
		second := c.Leader()
		moves(second, func() { second.Endangered(true) })
		if second.Ready() {
			t.Error("a node whose machine ends passes its health check")
		}
		second.Endangered(false)
		if !second.Ready() {
			t.Error("the node does not go on after a notice that no longer applies")
		}
	})
}
