package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

// Callers send five times as many tasks as the agents can run. Nothing that was accepted
// may be lost, the agents must stay busy, and each refusal must say when to try again.
func TestFiveTimesTheCapacity(t *testing.T) {
	simulation.Bubble(t, simulation.Options{KeyQuota: 30}, func(c *simulation.Cluster) {
		ctx := context.Background()
		const span = 10 * time.Second
		request := simulation.Script("sleep", "500ms")
		var best atomic.Int64
		var callers sync.WaitGroup
		for i := range 24 { // twice as many as there is capacity for
			callers.Go(func() {
				for began := time.Now(); time.Since(began) < span; best.Add(1) {
					if _, err := c.Client.Run(c.Controls[i%3], request); err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()

		var mu sync.Mutex
		var accepted []string
		refused := 0
		offered := 5 * int(best.Load())
		began := time.Now()
		for i := range offered {
			time.Sleep(time.Until(began.Add(span * time.Duration(i) / time.Duration(offered))))
			client := c.Client.API(c.Controls[i%3])
			callers.Go(func() {
				var key string
				if i%2 == 0 {
					key = fmt.Sprint("key", i)
				}
				made, err := client.Submit(ctx, request, api.SubmitOptions{Key: key})
				mu.Lock()
				defer mu.Unlock()
				var p *api.Problem
				switch {
				case err == nil:
					accepted = append(accepted, made.ID)
				case !errors.As(err, &p) || p.Status != http.StatusTooManyRequests || p.RetryAfter < time.Second || p.RetryAfter > time.Minute:
					t.Errorf("got %v with Retry-After, want quota_exceeded with one", err)
				default:
					refused++
				}
			})
		}
		callers.Wait()
		finished := 0
		for _, id := range accepted {
			if get(c, id).State == api.StateFinished {
				finished++
			}
		}
		if refused < offered/2 || finished < int(best.Load())*8/10 {
			t.Errorf("%d offered, %d refused, %d finished in time; without so many it was %d", offered, refused, finished, best.Load())
		}
		c.Until(time.Minute, "all accepted tasks to end", func() bool {
			now := c.Leader().Snapshot().Counts()
			return now.Pending+now.Live == 0
		})
		c.Settle(time.Minute)
		for _, id := range accepted {
			if got := get(c, id); got.Outcome != api.OutcomeExited {
				t.Errorf("accepted task %s ended as %q", id, got.Outcome)
			}
		}
		c.CheckInvariants()
	})
}

// A refusal must not be written to the log: callers that do not give up would fill it.
func TestRefusalsOfAFullQueueAreNotInTheLog(t *testing.T) {
	simulation.Bubble(t, simulation.Options{KeyQuota: 2}, func(c *simulation.Cluster) {
		ctx := context.Background()
		for i := range 14 { // 12 run, 2 wait
			if _, err := c.Client.Submit(ctx, fmt.Sprint("key", i), simulation.Script("sleep", "30s")); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * time.Second) // the log has an entry when a task has run for half a second
		before := c.Leader().Snapshot().Index()
		for i := range 30 {
			_, err := c.Client.API(c.Controls[i%3]).Submit(ctx, simulation.Script("exit", "0"), api.SubmitOptions{})
			if !errors.Is(err, &api.Problem{Code: api.CodeQuota}) {
				t.Fatalf("got %v, want a refusal", err)
			}
		}
		if _, err := c.Client.Submit(ctx, "key13", simulation.Script("sleep", "30s")); err != nil {
			t.Errorf("a repeated request: %v, want the accepted task", err)
		}
		if after := c.Leader().Snapshot().Index(); after > before+1 {
			t.Errorf("30 refusals took %d entries of the log", after-before)
		}
		c.Settle(5 * time.Minute)
		c.CheckInvariants()
	})
}
