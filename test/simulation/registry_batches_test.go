package simulation_test

import (
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/broken"
	"ecs/test/simulation"
)

// The sleeps in this file are on the simulated clock.

func TestNoKindOfBatchLosesAnItemToAnOutageInItsMiddle(t *testing.T) {
	for name, tt := range map[string]struct {
		fault broken.Fault
		edit  func(*api.BatchRequest)
	}{
		"with a rate":   {broken.Outage, func(r *api.BatchRequest) { r.Rate = 0.5 }},
		"one at a time": {broken.Outage, func(r *api.BatchRequest) { r.Parallel = 1 }},
		"that halts at the first failure": {broken.Outage, func(r *api.BatchRequest) {
			r.Halt = &api.BatchHalt{Failures: 1}
		}},
		"with a short queue timeout": {broken.Outage, func(r *api.BatchRequest) {
			r.Task.Timeouts.Queue = api.Duration(15 * time.Second)
		}},
		"with a pull timeout that a silent registry uses up": {broken.HangingRegistry, func(r *api.BatchRequest) {
			r.Parallel = 2
			r.Task.Timeouts.Pull = api.Duration(30 * time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
				const items = 60
				req := api.BatchRequest{Task: fromFailingRegistry("app")}
				tt.edit(&req)
				b := startBatch(c, req, make([]api.BatchItem, items))
				c.Until(time.Minute, "an item has succeeded", func() bool { return b.counts().Succeeded > 0 })
				breakAll(c, tt.fault)
				time.Sleep(6 * time.Minute)
				breakAll(c, "")
				time.Sleep(3 * time.Minute)
				if got := b.counts(); got.Succeeded != items {
					c.T.Errorf("got %+v, want %d successes", got, items)
				}
				wantNoneSetAside(c)
			})
		})
	}
}
