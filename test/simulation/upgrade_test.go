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

// Without the newest log version, a new cluster would refuse batches and store input in plain text.
func TestANewClusterGetsTheNewestLogVersionAlthoughItsFirstLeaderFails(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		for i, n := range c.Controls { // they found the cluster again, slowly enough to be interrupted
			n.Crash()
			n.Lose()
			c.Net.Delay(n.Name(), c.Controls[(i+1)%len(c.Controls)].Name(), 20*time.Millisecond, 0)
		}
		for _, n := range c.Controls {
			n.Restart()
		}
		var first *simulation.Control
		for end := time.Now().Add(time.Minute); first == nil || first.Snapshot().Cluster() == ""; first = c.Leader() {
			if time.Sleep(time.Millisecond); time.Now().After(end) {
				c.T.Fatal("the cluster was not founded")
			}
		}
		c.Net.Isolate(first.Name())
		c.Until(simulation.FinalizeAfter/2, "another leader with the newest log version", func() bool {
			leader := c.Leader()
			return leader != nil && leader != first && leader.Snapshot().LogVersion() == version.Log
		})
	})
}
