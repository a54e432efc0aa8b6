package simulation_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

func TestOneCallThroughAnyNodeRunsAndAnswers(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		for _, n := range c.Controls {
			got, err := c.Client.Run(n, simulation.Script("print", "hi", ";", "exit", "3"))
			if err != nil {
				t.Fatal(err)
			}
			if got.Outcome != api.OutcomeExited || got.ExitCode == nil || *got.ExitCode != 3 {
				t.Errorf("got outcome %s exit %v, want exited 3", got.Outcome, got.ExitCode)
			}
		}
		c.Settle(time.Minute)
		c.CheckInvariants()
	})
}

// A short task adds two entries to the Raft log. The first records the task and its placement, and the second records
// the result. A longer task adds a third entry when it starts to run.
func TestAShortTaskCostsTwoEntriesOfTheLog(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		// Wait until the cluster has finished starting, so that the log entries of the start are not counted.
		time.Sleep(10 * time.Second)
		for _, tt := range []struct {
			program string
			entries uint64
		}{{"10ms", 2}, {"600ms", 3}} {
			before := c.Leader().Snapshot().Index()
			for _, n := range c.Controls {
				if _, err := c.Client.Run(n, simulation.Script("sleep", tt.program)); err != nil {
					t.Fatal(err)
				}
			}
			// Wait until the leader has applied the last log entry. The client may have got the result from a follower
			// that applied the entry first.
			c.Settle(time.Minute)
			if got, want := c.Leader().Snapshot().Index()-before, 3*tt.entries; got != want {
				t.Errorf("3 tasks of %s: got %d entries, want %d", tt.program, got, want)
			}
		}
		c.CheckInvariants()
	})
}

// The leader picks a node for each submitted task before the task enters the Raft log. When many tasks arrive together,
// each choice must take the earlier choices into account. The tasks must also be spread evenly over the zones.
func TestABurstIsPlacedAtOnceAndEvenly(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 6}, func(c *simulation.Cluster) {
		var all sync.WaitGroup
		for i := range 30 { // The cluster has room for only 24 of these tasks.
			all.Go(func() {
				if _, err := c.Client.Submit(context.Background(), fmt.Sprint("key", i), simulation.Script("sleep", "5s")); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		sn := c.Leader().Snapshot()
		if got := sn.Counts(); got.Live != 24 || got.Pending != 6 {
			t.Errorf("got %+v, want 24 placed and 6 that wait", got)
		}
		for n := range sn.Nodes() {
			if n.Attempts != 4 {
				t.Errorf("node %s has %d attempts, want 4", n.ID, n.Attempts)
			}
		}
		// Send a request to drain the same agent to every control node. Each response must report the agent's current
		// number of attempts. A stale count of zero would make an operator shut the agent down while it still runs
		// tasks.
		for _, through := range c.Controls {
			if n, err := through.Drain(c.Agents[0].ID()); err != nil || n.Attempts != 4 {
				t.Errorf("drained through %s: got %+v, %v, want 4 attempts", through.Name(), n, err)
			}
		}
		c.Settle(time.Minute)
		c.CheckInvariants()
	})
}

func TestTasksOfACrashedNodeRunElsewhere(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		ctx := context.Background()
		submit := func(key, delivery string) string {
			req := simulation.Script("sleep", "60s")
			req.Delivery = delivery
			req.Labels = map[string]string{"key": key}
			id, err := c.Client.Submit(ctx, key, req)
			if err != nil {
				t.Fatal(err)
			}
			c.Until(10*time.Second, key+" runs", func() bool { return get(c, id).State == api.StateRunning })
			return id
		}
		again, once := submit("again", api.DeliveryAtLeastOnce), submit("once", api.DeliveryAtMostOnce)
		first, lost := get(c, again), get(c, once)
		crashed := time.Now()
		for _, a := range c.Agents {
			if string(a.ID()) == first.Node || string(a.ID()) == lost.Node {
				a.Crash()
			}
		}
		c.Until(time.Minute, "the at-least-once task runs elsewhere", func() bool {
			got := get(c, again)
			return len(got.Attempts) == 2 && got.State == api.StateRunning
		})
		if took := time.Since(crashed); took < 8*time.Second || took > 17*time.Second {
			t.Errorf("placed again after %s, want after lease and margin of 12 s and not much later", took)
		}
		c.Until(10*time.Minute, "the at-most-once task ends", func() bool { return get(c, once).State == api.StateFinished })
		got := get(c, once)
		if got.Outcome != api.OutcomeNodeLost || len(got.Attempts) != 1 {
			t.Errorf("got %s after %d attempts, want node_lost after 1", got.Outcome, len(got.Attempts))
		}
		if took := time.Since(crashed); took < 5*time.Minute {
			t.Errorf("declared lost after %s, want after its own lease of 5 min", took)
		}
		c.Settle(5 * time.Minute)
		c.CheckInvariants()
	})
}

// A program that fails is run again on another node after a pause. During the pause, the task's state says why it
// waits. A task that is cancelled during the pause ends at once.
func TestFailedProgramsAreRunAgain(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		req := simulation.Script("print", "out", ";", "exit", "3")
		req.Retry = api.Retry{Program: 2, Backoff: api.Duration(4 * time.Second)}
		began := time.Now()
		got, err := c.Client.Run(c.Controls[1], req)
		if err != nil {
			t.Fatal(err)
		}
		if got.Outcome != api.OutcomeExited || *got.ExitCode != 3 || len(got.Attempts) != 3 || got.Stdout.Data != "out" {
			t.Errorf("got %s after %d attempts with %q, want exited 3 after 3 with the last one's output", got.Outcome, len(got.Attempts), got.Stdout.Data)
		}
		nodes := map[string]bool{}
		for _, a := range got.Attempts {
			if nodes[a.Node] = true; a.ExitCode == nil || *a.ExitCode != 3 {
				t.Errorf("got attempt %+v, want its exit code 3", a)
			}
		}
		if len(nodes) != 3 {
			t.Errorf("it ran on %v, want another node each time", nodes)
		}
		if took := time.Since(began); took < 12*time.Second || took > 19*time.Second {
			t.Errorf("took %s, want pauses of 4 and 8 s and up to half more", took)
		}
		req.Retry.Backoff = api.Duration(time.Hour)
		id, err := c.Client.Submit(context.Background(), "paused", req)
		if err != nil {
			t.Fatal(err)
		}
		c.Until(10*time.Second, "it backs off and says so", func() bool {
			now := get(c, id)
			return now.State == api.StatePending && !now.NotBefore.IsZero() && strings.HasPrefix(now.WaitingBecause, "attempt 1 exited with code 3")
		})
		if _, err := c.Client.Do(context.Background(), c.Controls[2], http.MethodPost, "/v2/tasks/"+id+"/cancel", "", nil, new(api.Task)); err != nil {
			t.Fatal(err)
		}
		if now := get(c, id); now.Outcome != api.OutcomeCancelled {
			t.Errorf("got %s, want cancelled", now.Outcome)
		}
		c.Settle(time.Minute)
		c.CheckInvariants()
	})
}

// The agents are killed, and restarted before their leases expire. Every program must keep running, and no task may
// need a second attempt.
func TestRestartedAgentsGoOnWithWhatRuns(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 6, Seed: 3}, func(c *simulation.Cluster) {
		rng := rand.New(rand.NewPCG(3, 3))
		ids := map[string]bool{}
		for i := range 24 {
			req := writer(40*time.Second, rng)
			if i%2 == 0 {
				req.Delivery = api.DeliveryAtMostOnce
			}
			id, err := c.Client.Submit(context.Background(), fmt.Sprint("go-on-", i), req)
			if err != nil {
				t.Fatal(err)
			}
			ids[id] = true
		}
		for range 3 {
			time.Sleep(9 * time.Second)
			c.Kill(c.Agents...)
			time.Sleep(2 * time.Second)
			for _, a := range c.Agents {
				a.Revive()
			}
		}
		c.Settle(5 * time.Minute)
		for id := range ids {
			if got := get(c, id); got.Outcome != api.OutcomeExited || len(got.Attempts) != 1 {
				t.Errorf("%s: got %s after %d attempts, want exited after the first", id, got.Outcome, len(got.Attempts))
			}
		}
		c.CheckInvariants()
	})
}

// A control node that is asked to stop keeps serving for a while, so that its clients can move to other control nodes.
// But the only control node of a cluster must stop at once, because its clients have nowhere to move. Stopping at once
// lets it restart in time to renew the leases of the running tasks.
func TestControlNodesRestartUnderWhatRuns(t *testing.T) {
	const drain = time.Minute
	for _, controls := range []int{1, 3} {
		t.Run(fmt.Sprint(controls), func(t *testing.T) {
			simulation.Bubble(t, simulation.Options{Controls: controls, Agents: 1, Drain: drain}, func(c *simulation.Cluster) {
				req := simulation.Script("sleep", "4m", ";", "exit", "3")
				req.Delivery = api.DeliveryAtMostOnce
				id, err := c.Client.Submit(context.Background(), "long", req)
				if err != nil {
					t.Fatal(err)
				}
				c.Until(10*time.Second, "it runs", func() bool { return get(c, id).State == api.StateRunning })
				for _, n := range c.Controls {
					asked := time.Now()
					n.Stop()
					if took := time.Since(asked); (took >= drain) != (controls > 1) {
						t.Errorf("one of %d stopped after %s, want it to drain for %s only beside others", controls, took, drain)
					}
					n.Start()
					c.Until(time.Minute, "it is back", n.Ready)
				}
				c.Settle(10 * time.Minute)
				if got := get(c, id); got.Outcome != api.OutcomeExited || len(got.Attempts) != 1 {
					t.Errorf("got %s after %d attempts, want exited after the first", got.Outcome, len(got.Attempts))
				}
				c.CheckInvariants()
			})
		})
	}
}

// While a control node is down, the secrets of new API keys must be hashed with bcrypt instead of SHA-256. That node
// might come back with an old version that supports only bcrypt.
func TestSecretsAreHashedForControlNodesThatAreAway(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		leader := c.Leader()
		hash, err := leader.MakeKey("all", "secret")
		if err != nil || !strings.HasPrefix(hash, "$sha256$") {
			t.Errorf("got %q, %v, want SHA-256 while all control nodes have one version", hash, err)
		}
		everybody := leader.Gossips()
		for _, n := range c.Controls {
			if n != leader {
				n.Crash()
				break
			}
		}
		c.Until(time.Minute, "gossip has forgotten it", func() bool { return leader.Gossips() < everybody })
		if hash, err = leader.MakeKey("two", "secret"); err != nil || !strings.HasPrefix(hash, "$2") {
			t.Errorf("got %q, %v, want bcrypt while one is away", hash, err)
		}
	})
}

func TestALostLeaderFencesNobody(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		id, err := c.Client.Submit(context.Background(), "long", simulation.Script("sleep", "4m"))
		if err != nil {
			t.Fatal(err)
		}
		c.Until(10*time.Second, "it runs", func() bool { return get(c, id).State == api.StateRunning })
		for range 5 {
			leader := c.Leader()
			leader.Crash()
			c.Until(10*time.Second, "another leads", func() bool { l := c.Leader(); return l != nil && l != leader })
			time.Sleep(15 * time.Second)
			leader.Restart()
			time.Sleep(5 * time.Second)
		}
		c.Settle(10 * time.Minute)
		if got := get(c, id); got.Outcome != api.OutcomeExited || len(got.Attempts) != 1 {
			t.Errorf("got %s after %d attempts, want exited after the first", got.Outcome, len(got.Attempts))
		}
		c.CheckInvariants()
	})
}

func TestAPartitionedAgentRejoins(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		a := c.Agents[0]
		for _, n := range c.Controls {
			c.Net.Cut(string(a.ID()), n.Name())
		}
		time.Sleep(2 * time.Minute)
		c.Net.HealAll()
		c.Until(time.Minute, "the agent is registered again", func() bool {
			for n := range c.Leader().Snapshot().Nodes() {
				if n.ID == a.ID() {
					return n.AcceptsTasks()
				}
			}
			return false
		})
		c.CheckInvariants()
	})
}

// get reads a task from the first control node that answers.
func get(c *simulation.Cluster, id string) api.Task {
	c.T.Helper()
	var t api.Task
	c.Until(20*time.Second, "some node answers for "+id, func() bool {
		for _, n := range c.Controls {
			if !n.Up() {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			status, err := c.Client.Do(ctx, n, http.MethodGet, "/v2/tasks/"+id, "", nil, &t)
			cancel()
			if err == nil && status == http.StatusOK {
				return true
			}
		}
		return false
	})
	return t
}

// TestAProgramThatEndsSlowlyNeverOverlaps checks that two attempts of a task never run at the same time, even if
// killing a program takes up to 3.9 s. The test disconnects agents from the control nodes, so that their leases expire.
// Killing begins 2 s before a lease expires, and the leader places the task again 2 s after the expiry. The
// disconnected agents run about 50 tasks. Without the leader's 2 s wait, several of them would have overlapping
// attempts.
//
// The agents are disconnected at different times, so that some have only just renewed their lease. For those agents,
// the gap between the old and the new attempt is the smallest.
func TestAProgramThatEndsSlowlyNeverOverlaps(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 16, SlowKill: 3900 * time.Millisecond, Seed: 7}, func(c *simulation.Cluster) {
		for _, a := range c.Agents {
			a.Images().Add(simulation.Script().Image)
		}
		// The leader prefers agents that have a task's image. Wait until all agents have reported that they have it, so
		// that each gets its share of the tasks.
		time.Sleep(31 * time.Second)
		for i := range 80 {
			req := simulation.Script("sleep", "45s")
			req.Resources = api.Resources{CPU: api.CPU(50), Memory: 32 << 20}
			if _, err := c.Client.Submit(context.Background(), fmt.Sprint("slow-", i), req); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		for _, a := range c.Agents[:10] {
			for _, n := range c.Controls {
				c.Net.Cut(string(a.ID()), n.Name())
			}
			time.Sleep(270 * time.Millisecond)
		}
		time.Sleep(30 * time.Second)
		c.Net.HealAll()
		c.Settle(5 * time.Minute)
		c.CheckInvariants()
		again := 0
		for id := range c.Client.Accepted() {
			again += len(get(c, id).Attempts) - 1
		}
		if again < 30 {
			t.Errorf("only %d attempts were repeated, so the cut had too little effect", again)
		}
	})
}
