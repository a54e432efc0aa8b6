package simulation_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

func TestItemsThatStartTogetherOrUnderANewLeaderRunOneDigest(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("sleep", "5s")}
		r.Task.Image = "moving"
		b := startBatch(c, r, make([]api.BatchItem, 40))
		c.Leader().Crash()
		time.Sleep(5 * time.Minute)
		want := must(b.client.Batch(c.T.Context(), b.id, 0))
		if want.ImageDigest == "" || want.Counts.Succeeded != 40 {
			t.Fatalf("got %+v", want)
		}
		for result, err := range b.client.FollowBatch(c.T.Context(), b.id, api.ResultOptions{}) {
			if err != nil || result.ImageDigest != want.ImageDigest {
				t.Fatalf("got %+v, %v, want the digest %s", result, err, want.ImageDigest)
			}
		}
	})
}

func TestRetriesAtTheSameMomentRunEachItemOnce(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		ctx := c.T.Context()
		b := startBatch(c, api.BatchRequest{Task: simulation.Script("sleep", "10s")}, make([]api.BatchItem, 3))
		must(b.client.CancelBatch(ctx, b.id))
		b.rested()
		// together sends a retry for each key at once, and returns the batches and the refusals by the ID that they name.
		together := func(keys ...string) (accepted, refused map[string]int) {
			accepted, refused = map[string]int{}, map[string]int{}
			var mu sync.Mutex
			var requests sync.WaitGroup
			for _, key := range keys {
				requests.Go(func() {
					got, err := b.client.RetryBatch(ctx, b.id, key)
					mu.Lock()
					defer mu.Unlock()
					if p, ok := errors.AsType[*api.Problem](err); ok && p.Code == api.CodeNothingToRetry {
						refused[p.Batch]++
					} else {
						accepted[must(got, err).ID]++
					}
				})
			}
			requests.Wait()
			return accepted, refused
		}
		accepted, refused := together("a", "b", "c", "d")
		for id := range accepted {
			if len(accepted) != 1 || refused[id] != 3 {
				t.Fatalf("got the retries %v and refusals for %v", accepted, refused)
			}
			must(b.client.CancelBatch(ctx, id))
		}
		time.Sleep(time.Minute)
		accepted, refused = together("same", "same", "same")
		if len(accepted) != 1 || len(refused) != 0 {
			t.Fatalf("with one key: got the retries %v and refusals for %v", accepted, refused)
		}
		time.Sleep(time.Minute)
		for id := range accepted {
			later, refused := together("same", "new")
			if len(later) != 1 || later[id] != 1 || refused[id] != 1 {
				t.Errorf("after the success of %s: got the retries %v and refusals for %v", id, later, refused)
			}
		}
	})
}
