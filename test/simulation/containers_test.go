package simulation_test

import (
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// A crashed agent makes the list incomplete only until its tasks have moved.
func TestContainersOfAllNodesAreListed(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		t := c.T // the bubble's
		c.Client.User = simulation.Operator
		id, err := c.Client.Submit(t.Context(), "key", simulation.Script("sleep", "40s"))
		if err != nil {
			t.Fatal(err)
		}
		var list api.ContainerList
		ask := func() {
			t.Helper()
			if status, err := c.Client.Do(t.Context(), c.Controls[2], "GET", "/v2/containers", "", nil, &list); err != nil || status != 200 {
				t.Fatalf("got %d, %v", status, err)
			}
		}
		listed := func(attempt int) func() bool {
			return func() bool {
				ask()
				return len(list.Unlisted) == 0 && len(list.Containers) == 1 && list.Containers[0].Attempt == attempt
			}
		}
		c.Until(time.Minute, "the first attempt is listed", listed(1))
		first := list.Containers[0]
		if first.Task != id || first.PID == 0 || first.Memory == 0 || first.StartedAt.IsZero() {
			t.Errorf("got %+v, want task %s with its process, memory and start", first, id)
		}
		c.Agent(task.NodeID(first.Node)).Crash()
		if ask(); len(list.Containers) != 0 || len(list.Unlisted) != 1 || list.Unlisted[0].Node != first.Node {
			t.Errorf("got %+v, want only that %s is not listed", list, first.Node)
		}
		c.Until(2*time.Minute, "the second attempt is listed, and no node is missing", listed(2))
		c.Settle(5 * time.Minute)
	})
}
