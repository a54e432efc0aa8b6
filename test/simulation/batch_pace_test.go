package simulation_test

import (
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// checkPace waits for the end of a batch, and checks that it has started n programs, none sooner after the one before than
// the rate allows. It returns the time from the first start to the last.
func (b batchRun) checkPace(rate float64, n int) time.Duration {
	b.T.Helper()
	b.results()
	starts := b.StartTimes(b.id)
	if len(starts) != n {
		b.T.Fatalf("got %d starts, want %d", len(starts), n)
	}
	for i := range n - 1 {
		if gap := starts[i+1].Sub(starts[i]); gap.Seconds() < 0.95/rate {
			b.T.Fatalf("start %d came %s after the one before, with a rate of %v", i+1, gap, rate)
		}
	}
	return starts[n-1].Sub(starts[0])
}

func TestItemsStartAtTheRate(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Capacity: task.Capacity{MilliCPU: 64_000, Memory: 64 << 30}}, func(c *simulation.Cluster) {
		for rate, n := range map[float64]int{0.05: 3, 0.7: 6, 3: 12, 2000: 300} {
			r := api.BatchRequest{Task: simulation.Script("exit", "0"), Rate: rate}
			r.Task.Timeouts.Total = api.Duration(3 * time.Second) // waiting for the rate must not use it up
			if took := startBatch(c, r, make([]api.BatchItem, n)).checkPace(rate, n); took.Seconds() > float64(n)/rate {
				c.T.Errorf("%d items took %s with a rate of %v", n, took, rate)
			}
		}
	})
}

func TestNoDelayMakesItemsStartTogether(t *testing.T) {
	const rate, n = 2, 10
	items := make([]api.BatchItem, n)
	for name, run := range map[string]func(*simulation.Cluster, api.BatchRequest){
		"a full cluster": func(c *simulation.Cluster, r api.BatchRequest) {
			others := startBatch(c, api.BatchRequest{Task: simulation.Script("sleep", "10s")}, make([]api.BatchItem, 12))
			c.Until(time.Minute, "the cluster is full", func() bool { return others.counts().Running == 12 })
			startBatch(c, r, items).checkPace(rate, n)
		},
		"a slow pull": func(c *simulation.Cluster, r api.BatchRequest) {
			r.Task.Image = "slow:1"
			startBatch(c, r, items).checkPace(rate, n)
		},
		"a new leader while items wait for their turns": func(c *simulation.Cluster, r api.BatchRequest) {
			r.Task.Image, r.Rate = "slow:1", 0.1
			b := startBatch(c, r, items[:4])
			c.Until(2*time.Minute, "one has ended", func() bool { return b.counts().Failed > 0 })
			c.Leader().Crash()
			b.checkPace(r.Rate, 4)
		},
		"further attempts, and a retry": func(c *simulation.Cluster, r api.BatchRequest) {
			r.Task.Retry.Program = 2
			b := startBatch(c, r, items)
			b.checkPace(rate, 3*n)
			again, err := b.client.RetryBatch(c.T.Context(), b.id, "")
			if err != nil {
				c.T.Fatal(err)
			}
			b.id = again.ID
			b.checkPace(rate, 3*n)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
				run(c, api.BatchRequest{Task: simulation.Script("exit", "1"), Rate: rate})
			})
		})
	}
}

func TestHaltingCancelsTheItemsThatWaitForTheirTurns(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("exit", "1"), Rate: 1, Halt: &api.BatchHalt{Failures: 1}}
		r.Task.Image = "slow:1"
		b := startBatch(c, r, make([]api.BatchItem, 20))
		b.checkPace(1, 1)
		for _, got := range b.results() {
			if got.Position > 1 && (got.Outcome != api.OutcomeCancelled || !strings.Contains(got.Reason, "halted after 1 of 20")) {
				c.T.Errorf("got %+v", got)
			}
		}
	})
}
