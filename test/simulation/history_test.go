package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"ecs/test/simulation"
)

// Each leader in turn is down for so long that it returns with its own snapshot and then gets a newer one.
func TestHistoryCountsEachTaskOnceAcrossLeadersAndSnapshots(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1, SnapshotEntries: 8}, func(c *simulation.Cluster) {
		for round := 1; round <= 3; round++ {
			old := c.Leader()
			old.Crash()
			for i := range 10 {
				submitTo(c, fmt.Sprint(round, "-", i), simulation.Script("echo", "hi"))
			}
			time.Sleep(time.Minute) // in the bubble's time, so that the rounds are in different minutes
			old.Restart()
			for _, n := range c.Controls {
				client := c.Client.API(n)
				c.Until(time.Minute, n.Name()+" has counted all tasks", func() bool {
					o, err := client.Overview(c.T.Context(), "")
					return err == nil && o.HasLeader && o.Hour.Succeeded == 10*round
				})
				client.Close()
			}
		}
	})
}
