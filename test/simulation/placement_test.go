package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

func TestATaskFindsItsImageAmongThousands(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
		holder := c.Agents[2]
		for i := range 5000 {
			holder.Images().Add(fmt.Sprintf("registry.example/i%04d:1", i))
		}
		for round, image := range []string{"registry.example/i4998:1", "registry.example/i4999:1"} {
			// The second round restarts the leader. The agent must then send its whole list of images again.
			if round > 0 {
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

// An agent that joins while a batch runs must get some of the batch's items. The leader must not keep all items on the
// existing agent, even though that agent has enough capacity, has the image, and usually has a container ready.
func TestAnAgentThatJoinsOrRejoinsGetsItemsOfARunningBatch(t *testing.T) {
	for name, join := range map[string]func(*simulation.Cluster) *simulation.Agent{
		"a new agent": (*simulation.Cluster).AddAgent,
		"an agent that has the image, after a reboot": func(c *simulation.Cluster) *simulation.Agent {
			c.Agents[1].Restart()
			return c.Agents[1]
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := simulation.Options{Controls: 1, Agents: 2, Zones: []string{"a"}, Capacity: task.Capacity{MilliCPU: 4000, Memory: 16 << 30}}
			simulation.Bubble(t, o, func(c *simulation.Cluster) {
				r := api.BatchRequest{Task: simulation.Script("sleep", "8s"), Parallel: 10, Rate: 1}
				r.Task.Image = "registry.example/app:1"
				c.Agents[1].Images().Add(r.Task.Image)
				c.Agents[1].Crash()
				b := startBatch(c, r, make([]api.BatchItem, 100))
				c.Until(2*time.Minute, "20 items have ended", func() bool { return b.counts().Succeeded >= 20 })
				id := join(c).ID()
				c.Until(time.Minute, "the agent runs three items", func() bool {
					n := c.Leader().Snapshot().Node(id)
					return n != nil && n.Attempts >= 3
				})
				b.results()
			})
		})
	}
}
