package simulation_test

import (
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/version"
	"ecs/test/simulation"
)

// A newer log version is enabled once every control node has
// known them for a while, not earlier.
func TestANewerLogVersionIsEnabledAutomatically(t *testing.T) {
	var upgraded atomic.Bool
	old := func(node string) bool { return node == "c3" && !upgraded.Load() }
	simulation.Bubble(t, simulation.Options{Released: old}, func(c *simulation.Cluster) {
		want := func(when string, logVersion uint32) {
			t.Helper()
			for _, n := range c.Controls {
				if got := n.Snapshot().LogVersion(); got != logVersion {
					t.Errorf("%s: got log version %d on %s, want %d", when, got, n.Name(), logVersion)
				}
			}
		}
		time.Sleep(2 * simulation.FinalizeAfter)
		want("with one node of the previous version", version.FirstReleasedLog)
		upgraded.Store(true)
		c.Controls[2].Crash()
		time.Sleep(20 * time.Second)
		c.Controls[2].Restart()
		time.Sleep(simulation.FinalizeAfter / 2)
		want("soon after the last one was upgraded", version.FirstReleasedLog)
		time.Sleep(simulation.FinalizeAfter)
		want("a while after that", version.Log)
	})
}
