package simulation_test

import (
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// update changes the batch, and returns how many programs had started by then.
func (b batchRun) update(change api.BatchUpdate) (starts int) {
	b.T.Helper()
	if _, err := b.client.UpdateBatch(b.T.Context(), b.id, change); err != nil {
		b.T.Fatal(err)
	}
	return len(b.StartTimes(b.id))
}

func TestAPauseHoldsQueuedItemsAndRetriesBeyondTheirTimeouts(t *testing.T) {
	const items = 40
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("sleep", "3s", ";", "exit", "1")}
		r.Task.Retry.Program = 1
		r.Task.Timeouts = api.Timeouts{Queue: api.Duration(30 * time.Second), Total: api.Duration(time.Minute)}
		b := startBatch(c, r, make([]api.BatchItem, items))
		c.Until(time.Minute, "the cluster is full", func() bool { return len(b.StartTimes(b.id)) == 12 })
		before := b.update(api.BatchUpdate{Paused: new(true)})
		c.Leader().Crash()
		time.Sleep(2 * time.Minute)
		got := b.shown()
		if n := len(b.StartTimes(b.id)); n != before || !got.Paused || got.Counts.Waiting != items {
			c.T.Fatalf("%d programs have started during the pause: %+v", n-before, got)
		}
		b.update(api.BatchUpdate{Paused: new(false)})
		b.results()
		if n := len(b.StartTimes(b.id)); n != 2*items {
			c.T.Errorf("got %d starts, want two for each of %d items", n, items)
		}
	})
}

func TestAResumeGivesNoBurst(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("exit", "0"), Rate: 2}
		r.Task.Image = "slow:1" // so that many items wait for their turns on the nodes
		b := startBatch(c, r, make([]api.BatchItem, 20))
		c.Until(2*time.Minute, "one has ended", func() bool { return b.counts().Succeeded > 0 })
		before := b.update(api.BatchUpdate{Paused: new(true)})
		time.Sleep(time.Minute)
		if n := len(b.StartTimes(b.id)); n != before {
			c.T.Fatalf("%d programs have started during the pause", n-before)
		}
		b.update(api.BatchUpdate{Paused: new(false)})
		b.checkPace(r.Rate, 20)
	})
}

func TestANewPaceAppliesToTheItemsThatWaitAlready(t *testing.T) {
	for name, tc := range map[string]struct {
		rate        float64
		change      api.BatchUpdate
		least, most int // starts in the following 30 seconds
	}{
		"a lower rate":  {20, api.BatchUpdate{Rate: new(0.1)}, 2, 3},
		"a first rate":  {0, api.BatchUpdate{Rate: new(0.1)}, 2, 4},
		"a higher rate": {0.001, api.BatchUpdate{Rate: new(1.0)}, 29, 31},
		"no rate":       {0.001, api.BatchUpdate{Rate: new(0.0)}, 100, 200},
		"fewer at once": {0, api.BatchUpdate{Parallel: 1}, 12, 15},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
				r := api.BatchRequest{Task: simulation.Script("sleep", "2s"), Rate: tc.rate}
				b := startBatch(c, r, make([]api.BatchItem, 200))
				time.Sleep(1537 * time.Millisecond)
				before := b.update(tc.change)
				time.Sleep(30 * time.Second)
				if n := len(b.StartTimes(b.id)) - before; n < tc.least || n > tc.most {
					c.T.Errorf("got %d starts, want %d to %d", n, tc.least, tc.most)
				}
				if _, err := b.client.CancelBatch(c.T.Context(), b.id); err != nil {
					c.T.Fatal(err)
				}
				b.results()
			})
		})
	}
}

func TestAFirstRateLeavesTheNodesToOthersAndUsesUpNoTimeouts(t *testing.T) {
	const items = 60
	simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("sleep", "2s")}
		r.Task.Timeouts.Total = api.Duration(time.Minute)
		b := startBatch(c, r, make([]api.BatchItem, items))
		time.Sleep(1537 * time.Millisecond)
		b.update(api.BatchUpdate{Rate: new(0.1)})
		time.Sleep(15 * time.Second)
		if got := b.shown(); got.Counts.Running > 2 || !strings.Contains(got.LimitedBecause, "rate") {
			c.T.Errorf("%d items occupy nodes, and the others wait because %q", got.Counts.Running, got.LimitedBecause)
		}
		b.results()
		if got := b.counts(); got.Succeeded != items {
			c.T.Errorf("got %+v, want all items to succeed", got)
		}
	})
}

func TestAPausedBatchLeavesRoomForItsOwnersOtherBatches(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, KeyQuota: 40}, func(c *simulation.Cluster) {
		long := startBatch(c, api.BatchRequest{Task: simulation.Script("sleep", "10s")}, make([]api.BatchItem, 500))
		c.Until(time.Minute, "half of the quota is used", func() bool {
			b := c.Leader().Snapshot().Batch(task.ID(long.id))
			return b.Running == 12 && b.Queued == 20
		})
		long.update(api.BatchUpdate{Paused: new(true)})
		urgent := startBatch(c, api.BatchRequest{Task: simulation.Script("exit", "0")}, make([]api.BatchItem, 3))
		time.Sleep(time.Minute)
		if got := urgent.shown(); !got.Finished() {
			c.T.Errorf("got %+v, which wait because %s", got.Counts, got.WaitingBecause)
		}
		if _, err := long.client.CancelBatch(c.T.Context(), long.id); err != nil {
			c.T.Fatal(err)
		}
		urgent.results()
	})
}
