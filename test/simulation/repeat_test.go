package simulation_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

// A request that no node could run is answered by its idempotency key as long as that is in use. It
// must not become a task when the key's record expires.
func TestAnExpiringKeyLetsNoImpossibleTaskIn(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		for i, n := range c.Controls { // the record expires while proposals are on their way
			c.Net.Delay(n.Name(), c.Controls[(i+1)%len(c.Controls)].Name(), 20*time.Millisecond, 0)
		}
		submit := func(node *simulation.Control, key string, req api.TaskRequest) int {
			status, err := c.Client.Do(context.Background(), node, http.MethodPost, "/v2/tasks", key, req, nil)
			if err != nil {
				t.Error(err)
			}
			return status
		}
		short, huge := simulation.Script("echo", "hi"), simulation.Script("echo", "hi")
		short.Retention, huge.Resources.Memory = api.Duration(time.Second), 1<<40
		if status := submit(c.Leader(), "k", short); status != http.StatusAccepted {
			t.Fatalf("got %d, want the first task accepted", status)
		}
		var callers sync.WaitGroup
		for i := range 6 {
			callers.Go(func() {
				status := http.StatusConflict
				for status == http.StatusConflict {
					time.Sleep(time.Duration(i+1) * time.Millisecond)
					status = submit(c.Controls[i%len(c.Controls)], "k", huge)
				}
				if status != http.StatusUnprocessableEntity {
					t.Errorf("got %d after the key had expired, want 422", status)
				}
			})
		}
		callers.Wait()
	})
}

func TestARepeatGetsItsTaskAlthoughNoNodeCouldRunItAnyMore(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		req := simulation.Script("echo", "hi")
		req.Placement.Zones = []string{"a"}
		first, err := c.Client.Submit(context.Background(), "k", req)
		if err != nil {
			t.Fatal(err)
		}
		c.Settle(time.Minute)
		c.RemoveAgent(c.Agents[0])
		if _, err := c.Client.Submit(context.Background(), "other", req); err == nil {
			t.Error("a new task for a zone without nodes was accepted")
		}
		if again, err := c.Client.Submit(context.Background(), "k", req); again != first {
			t.Errorf("got %q, %v, want the task %s", again, err, first)
		}
	})
}

// The leader refuses the first request, so a follower has to pass the task on. No node could run the
// second one, so each node refuses it by itself.
func TestEveryNodeNamesTheTaskThatHasUsedAKey(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		first, err := c.Client.Submit(context.Background(), "k", simulation.Script("echo", "hi"))
		if err != nil {
			t.Fatal(err)
		}
		c.Settle(time.Minute)
		other, huge := simulation.Script("echo", "ho"), simulation.Script("echo", "hi")
		huge.Resources.Memory = 1 << 40
		for _, n := range c.Controls {
			for _, req := range []api.TaskRequest{other, huge} {
				_, err := c.Client.API(n).Submit(context.Background(), req, api.SubmitOptions{Key: "k"})
				p, ok := errors.AsType[*api.Problem](err)
				if !ok || p.Code != api.CodeKeyConflict || p.Task != first || !strings.Contains(p.Error(), first) {
					t.Errorf("%s: got %#v, want a conflict with the task %s", n.Name(), err, first)
				}
			}
		}
	})
}
