package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

// Each leader in turn is down for so long that it returns with its own snapshot and then gets a newer one. The
// tasks have been deleted by then.
func TestHistoryCountsEachTaskOnceAcrossLeadersAndSnapshots(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1, SnapshotEntries: 8}, func(c *simulation.Cluster) {
		for round := 1; round <= 3; round++ {
			old := c.Leader()
			old.Crash()
			for i := range 10 {
				req := simulation.Script("echo", "hi")
				req.Retention = api.Duration(time.Second)
				submitTo(c, fmt.Sprint(round, "-", i), req)
			}
			time.Sleep(2 * time.Minute) // in the bubble's time
			old.Restart()
			for _, n := range c.Controls {
				client := c.Client.API(n)
				c.Until(time.Minute, n.Name()+" has counted all tasks", func() bool {
					o, err := client.OverviewOfHours(c.T.Context(), "", 24)
					return err == nil && o.HasLeader && o.Hour.Succeeded == 10*round && o.Total.Succeeded == 10*round
				})
				client.Close()
			}
		}
	})
}
