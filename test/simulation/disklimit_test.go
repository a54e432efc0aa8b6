package simulation_test

import (
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

func TestATaskWithADiskLimitRunsOnlyWhereTheLimitHolds(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 2}, func(c stored) {
		loseLimit := func(agent *simulation.Agent) {
			agent.Engine().NoDiskLimit.Store(true)
			time.Sleep(30 * time.Second) // The agent probes its engine, and registers again.
		}
		plain := api.TaskRequest{Image: "busybox:1", Command: []string{"sleep", "1s"}}
		limited := plain
		limited.Resources.Disk = 1 << 20

		loseLimit(c.Agents[0])
		var ids []string
		for range 8 { // One node has room for only four, so the others have to wait.
			ids = append(ids, c.submit(limited))
		}
		for _, id := range ids {
			if got := c.finished(id); got.NodeName != "a2" || len(got.Attempts) != 1 {
				t.Errorf("got the attempts %+v, want one on a2", got.Attempts)
			}
		}

		loseLimit(c.Agents[1])
		_, err := c.Client.As("user").Submit(c.T.Context(), limited, api.SubmitOptions{})
		if err == nil || !strings.Contains(err.Error(), "can't enforce a disk limit") {
			t.Errorf("got %v, want a refusal that names the disk limit", err)
		}
		if got := c.finished(c.submit(plain)); got.Outcome != api.OutcomeExited {
			t.Errorf("a task without a limit has ended as %s: %s", got.Outcome, got.Reason)
		}
	})
}
