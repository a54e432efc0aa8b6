package simulation_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// startPreparing starts a batch whose items fill all nodes while their image is pulled. They may not run twice, and
// have short timeouts.
func startPreparing(c *simulation.Cluster, rate float64, items int) batchRun {
	c.T.Helper()
	r := api.BatchRequest{Task: simulation.Script("exit", "0"), Rate: rate}
	r.Task.Image, r.Task.Delivery = "slow:1", api.DeliveryAtMostOnce
	r.Task.Timeouts = api.Timeouts{Queue: api.Duration(90 * time.Second), Total: api.Duration(2 * time.Minute)}
	b := startBatch(c, r, make([]api.BatchItem, items))
	c.Until(time.Minute, "items fill the nodes", func() bool { return b.counts().Running == min(items, 12) })
	return b
}

// checkNodesAreFree runs a task of another owner that needs a whole node.
func (b batchRun) checkNodesAreFree() {
	b.T.Helper()
	whole := simulation.Script("exit", "0")
	whole.Resources.CPU, whole.Timeouts.Queue = 1000, api.Duration(2*time.Minute)
	if got := runAs(b.Cluster, "other", "", whole); got.Outcome != api.OutcomeExited {
		b.T.Errorf("the other owner's task ended as %s: %s", got.Outcome, got.Reason)
	}
}

// checkReturns checks that no item has given its node back more often than most, and that all items have succeeded.
func (b batchRun) checkReturns(most int) {
	b.T.Helper()
	for item := range b.Leader().Snapshot().FinishedItems(task.ID(b.id)) {
		if lost, ran := item.Failures(); !item.Result.Succeeded() || lost+ran != 1 || len(item.Attempts) > 1+most {
			b.T.Errorf("item %s ended as %s after %+v", item.ID, item.Result.Outcome, item.Attempts)
		}
	}
}

func TestItemsThatWaitForTheirTurnsHoldNoNode(t *testing.T) {
	const items, rate = 20, 10.0
	for name, tc := range map[string]struct {
		change    api.BatchUpdate
		newLeader bool
		starts    int // until the pace is restored
	}{
		"paused without rate":  {api.BatchUpdate{Paused: new(true), Rate: new(0.0)}, false, 0},
		"paused, a new leader": {api.BatchUpdate{Paused: new(true)}, true, 0},
		"slowed":               {api.BatchUpdate{Rate: new(1.0 / 90)}, false, 2},
		"slowed, a new leader": {api.BatchUpdate{Rate: new(1.0 / 90)}, true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			o := simulation.Options{Controls: 1}
			if tc.newLeader {
				o.Controls = 3
			}
			simulation.Bubble(t, o, func(c *simulation.Cluster) {
				b := startPreparing(c, rate, items)
				b.update(tc.change)
				if tc.newLeader {
					c.Leader().Crash()
				}
				b.checkNodesAreFree()
				time.Sleep(150 * time.Second)
				got := b.counts()
				if got.Succeeded < min(1, tc.starts) || got.Waiting < items-tc.starts {
					c.T.Errorf("got %+v, want up to %d items to have started, and the others to wait", got, tc.starts)
				}
				b.update(api.BatchUpdate{Paused: new(false), Rate: new(rate)})
				b.checkPace(rate, items)
				b.checkReturns(1)
			})
		})
	}
}

func TestItemsThatAreBeingPreparedGiveTheirNodesBackAtOnce(t *testing.T) {
	for name, tc := range map[string]struct {
		rate   float64
		change api.BatchUpdate
		most   int // items that stay on nodes
	}{
		"paused":             {10, api.BatchUpdate{Paused: new(true)}, 0},
		"paused, never rate": {0, api.BatchUpdate{Paused: new(true)}, 0},
		"slowed":             {10, api.BatchUpdate{Rate: new(1.0 / 90)}, 1},
		"fewer at once":      {0, api.BatchUpdate{Parallel: 2}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
				b := startPreparing(c, tc.rate, 12)
				b.update(tc.change)
				time.Sleep(time.Second)
				if got := b.counts(); got.Running > tc.most || got.Running+got.Waiting != 12 {
					c.T.Errorf("got %+v, want at most %d items on nodes", got, tc.most)
				}
				b.update(api.BatchUpdate{Paused: new(false), Rate: &tc.rate, Parallel: 12})
				b.results()
				b.checkReturns(1)
			})
		})
	}
}

func TestALowerLimitReturnsTheItemsThatWaitForTheirTurns(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
		b := startPreparing(c, 10, 14)
		b.update(api.BatchUpdate{Parallel: 1})
		b.checkPace(10, 14)
		b.checkReturns(1)
		if second := c.Leader().Snapshot().Task(task.ID(b.id + "-000001")); !second.Attempts[0].Returned() {
			c.T.Errorf("got %+v, want no start beyond the limit", second.Attempts)
		}
	})
}

func TestTheRetriesOfASlowBatchWaitWithoutANode(t *testing.T) {
	const rate = 1.0 / 40
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("exit", "1"), Rate: rate}
		r.Task.Retry.Program = 1
		b := startBatch(c, r, make([]api.BatchItem, 2))
		time.Sleep(20 * time.Second)
		if got := b.counts(); got.Running != 0 {
			c.T.Errorf("got %+v, want no item on a node between two turns", got)
		}
		if took := b.checkPace(rate, 4); took.Seconds() > 3/rate+1 {
			c.T.Errorf("four starts took %s", took)
		}
		for item := range c.Leader().Snapshot().FinishedItems(task.ID(b.id)) {
			if len(item.Attempts) != 2 {
				c.T.Errorf("got %+v, want a node only for each start", item.Attempts)
			}
		}
	})
}

func TestATurnThatAReturnedItemHasNotUsedStaysFree(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		b := startPreparing(c, 1.0/3600, 1)
		b.update(api.BatchUpdate{Paused: new(true)})
		b.checkNodesAreFree()
		b.update(api.BatchUpdate{Paused: new(false)})
		c.Until(time.Minute, "the item has run", func() bool { return b.counts().Succeeded == 1 })
	})
}

func TestEachItemRunsOnceHoweverItsPaceChanges(t *testing.T) {
	const items, fastest = 40, 5.0
	for seed := range uint64(2) {
		simulation.Bubble(t, simulation.Options{Seed: seed}, func(c *simulation.Cluster) {
			random := rand.New(rand.NewPCG(seed, 0))
			b := startPreparing(c, fastest, items)
			// Each pause would begin the pull again, so the changes begin when the nodes have the image.
			c.Until(2*time.Minute, "an item has run", func() bool { return b.counts().Succeeded > 0 })
			for step := 0; b.counts().Succeeded < items/2; step++ {
				rate := []float64{fastest, 1, 0.1, 0.001}[random.IntN(4)]
				b.update(api.BatchUpdate{Paused: new(random.IntN(3) == 0), Rate: &rate, Parallel: 1 + random.IntN(20)})
				if step%8 == 7 {
					leader := c.Leader()
					leader.Crash()
					leader.Restart()
				}
				time.Sleep(time.Duration(random.Int64N(int64(3*time.Second))) >> (8 * random.IntN(2)))
			}
			b.update(api.BatchUpdate{Paused: new(false), Rate: new(fastest)})
			b.checkPace(fastest, items)
			b.checkReturns(5)
		})
	}
}
