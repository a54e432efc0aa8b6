package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/test/simulation"
)

func TestATaskFindsItsImageAmongThousands(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
		holder := c.Agents[2]
		for i := range 5000 {
			holder.Engine().Images().Add(fmt.Sprintf("registry.example/i%04d:1", i))
		}
		for round, image := range []string{"registry.example/i4998:1", "registry.example/i4999:1"} {
			if round > 0 { // a new leader must get the whole list again
				c.Controls[0].Crash()
				c.Controls[0].Restart()
			}
			time.Sleep(time.Minute)
			req := simulation.Script("exit", "0")
			req.Image = image
			got, err := c.Client.Run(c.Leader(), req)
			if err != nil {
				t.Fatal(err)
			}
			if node := c.Leader().Snapshot().Task(task.ID(got.ID)).Attempts[0].Node; node != holder.ID() {
				t.Errorf("got %s for %s, want %s", node, image, holder.ID())
			}
		}
	})
}
