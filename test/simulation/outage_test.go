package simulation_test

import (
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// startSleeper submits a task with a run limit and its default lease, and waits until it runs.
func startSleeper(c *simulation.Cluster, key, sleeps string, limit time.Duration) string {
	c.T.Helper()
	req := simulation.Script("sleep", sleeps)
	req.Timeouts.Run = api.Duration(limit)
	id, err := c.Client.Submit(c.T.Context(), key, req)
	if err != nil {
		c.T.Fatal(err)
	}
	c.Until(time.Minute, "the task runs", func() bool { return c.Starts()[task.ID(id)] == 1 })
	return id
}

func TestLongTasksOutliveTheRebootOfTheOnlyControlNode(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		long, endsMeanwhile := startSleeper(c, "long", "6m", 6*time.Hour), startSleeper(c, "ends meanwhile", "1m", 6*time.Hour)
		short := startSleeper(c, "short", "1m", 0)
		c.Controls[0].Crash()
		time.Sleep(4 * time.Minute)
		c.Controls[0].Restart()
		c.Ready(time.Minute, 1)
		c.Settle(10 * time.Minute)
		for id, want := range map[string]int{long: 1, endsMeanwhile: 1, short: 2} {
			if got := c.Leader().Snapshot().Task(task.ID(id)); len(got.Attempts) != want || got.Result.Outcome != task.Exited {
				t.Errorf("task %s: got %s after %d attempts, want an exit after %d", got.Key, got.Result.Outcome, len(got.Attempts), want)
			}
		}
		c.CheckInvariants()
	})
}

func TestTheRetryAfterALostMachineWaitsForTheTasksLease(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		short, long := startSleeper(c, "short", "3m", 0), startSleeper(c, "long", "3m", time.Hour)
		c.AddAgent()
		cut := time.Now()
		c.Net.Isolate(string(c.Agents[0].ID()))
		for _, w := range []struct {
			id    string
			lease time.Duration
		}{{short, 10 * time.Second}, {long, 2 * time.Minute}} {
			c.Until(5*time.Minute, "the second attempt", func() bool { return c.Starts()[task.ID(w.id)] == 2 })
			if took := time.Since(cut); took < w.lease || took > w.lease+5*time.Second {
				t.Errorf("the second attempt began after %s, want just after the lease of %s", took, w.lease)
			}
		}
		c.Net.HealAll()
		c.Settle(10 * time.Minute)
		c.CheckInvariants()
	})
}

// For its agents, an overloaded leader is one whose answers come seconds late.
func TestAgentsSurviveALeaderThatAnswersLate(t *testing.T) {
	disturbAgents(t, func(c *simulation.Cluster, agent string) {
		for _, n := range c.Controls {
			c.Net.Delay(n.Name(), agent, 1500*time.Millisecond, 100*time.Millisecond)
		}
	}, 30*time.Second)
}

func TestAllAgentsReturnWithinTheirLeasesAfterAPartition(t *testing.T) {
	disturbAgents(t, func(c *simulation.Cluster, agent string) { c.Net.Isolate(agent) }, 5*time.Second)
}

// disturbAgents applies a fault to all agents at once for some time. No agent and no attempt may be lost.
func disturbAgents(t *testing.T, fault func(c *simulation.Cluster, agent string), lasts time.Duration) {
	simulation.Bubble(t, simulation.Options{Agents: 6}, func(c *simulation.Cluster) {
		id, before := startSleeper(c, "sleeper", "1m", 0), c.Leader().Snapshot()
		for _, a := range c.Agents {
			fault(c, string(a.ID()))
		}
		time.Sleep(lasts)
		c.Net.Reset()
		c.Settle(5 * time.Minute)
		for n := range c.Leader().Snapshot().Nodes() {
			if n.Status != task.Ready || n.Epoch != before.Node(n.ID).Epoch {
				t.Errorf("agent %s is %s in epoch %d, want it ready in its first one", n.ID, n.Status, n.Epoch)
			}
		}
		if starts := c.Starts()[task.ID(id)]; starts != 1 {
			t.Errorf("the task began %d times", starts)
		}
		c.CheckInvariants()
	})
}

// An agent that is cut off from its leader tries to register there. The Hello arrives when that node leads again.
func TestADelayedHelloDoesNotInterruptLaterAttempts(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1}, func(c *simulation.Cluster) {
		id, agent, first := task.ID(startSleeper(c, "sleeper", "2m", 0)), c.Agents[0].ID(), c.Leader()
		c.Net.Cut(string(agent), first.Name())
		time.Sleep(9 * time.Second)
		first.StepAside()
		c.Until(time.Minute, "the second attempt", func() bool { return c.Starts()[id] == 2 })
		for range 6 {
			if l := c.Leader(); l != nil && l != first {
				l.StepAside()
				time.Sleep(400 * time.Millisecond)
			}
		}
		c.Net.HealAll()
		c.Settle(5 * time.Minute)
		if starts := c.Starts()[id]; starts != 2 {
			t.Errorf("the task began %d times, want 2", starts)
		}
		c.CheckInvariants()
	})
}
