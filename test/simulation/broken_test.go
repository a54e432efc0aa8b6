package simulation_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/broken"
	"ecs/test/simulation"
)

// setAsideNodes returns the agents that are set aside now.
func setAsideNodes(c *simulation.Cluster) (ids []task.NodeID) {
	for n := range c.Leader().Snapshot().Nodes() {
		if len(n.SetAside) > 0 {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// runItems runs a batch to its end, and returns the number of items by outcome, and that of their attempts.
func runItems(c *simulation.Cluster, user string, req api.TaskRequest, items int) (outcomes map[string]int, attempts int) {
	c.T.Helper()
	client, outcomes := c.Client.As(user), map[string]int{}
	b, err := client.SubmitBatch(c.T.Context(), api.BatchRequest{Task: req}, make([]api.BatchItem, items), "")
	if err != nil {
		c.T.Fatal(err)
	}
	for r, err := range client.FollowBatch(c.T.Context(), b.ID, api.ResultOptions{}) {
		if err != nil {
			c.T.Fatal(err)
		}
		outcomes[r.Outcome]++
		attempts += len(c.Leader().Snapshot().Task(task.ID(r.Task)).Attempts)
	}
	return outcomes, attempts
}

func TestAHalfBrokenNodeFailsNoItemAndReturns(t *testing.T) {
	for _, fault := range broken.Faults {
		t.Run(string(fault), func(t *testing.T) {
			simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
				once := simulation.Script("sleep", "3s")
				once.Delivery = api.DeliveryAtMostOnce
				defer c.Agents[0].Break("")
				c.Agents[0].Break(fault)
				const items, onTwoNodes = 80, 30 * time.Second
				began := time.Now()
				outcomes, attempts := runItems(c, "a", once, items)
				if took := time.Since(began); outcomes[api.OutcomeExited] != items || attempts > items+30 || took > onTwoNodes*12/10 {
					c.T.Errorf("got %v with %d attempts in %s, want that all run in about %s", outcomes, attempts, took, onTwoNodes)
				}
				if got := setAsideNodes(c); fault != broken.Slow && !slices.Equal(got, []task.NodeID{"a1"}) {
					c.T.Errorf("%v are set aside, want a1", got)
				}
				c.Agents[0].Break("")
				c.Until(2*time.Minute, "a trial lets the node return", func() bool {
					runAs(c, "a", "", once)
					return len(setAsideNodes(c)) == 0
				})
				c.CheckInvariants()
			})
		})
	}
}

func TestMistakesStayQuickAndCheapAndSetNoNodeAside(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
		for image, want := range map[string]string{"missing": api.OutcomeImageNotFound, "unavailable": api.OutcomeImageUnavailable, "invalid": api.OutcomeImageInvalid} {
			req, began := api.TaskRequest{Image: image}, time.Now()
			if got := runAs(c, "a", "", req); got.Outcome != want || !strings.Contains(got.Reason, "(on nodes a") || time.Since(began) > time.Second {
				c.T.Errorf("got %s (%s) after %s, want %s at once, with the nodes", got.Outcome, got.Reason, time.Since(began), want)
			}
			if outcomes, attempts := runItems(c, "a", req, 300); outcomes[want] != 300 || attempts > 360 {
				c.T.Errorf("a batch got %v with %d attempts, want %s with about one for each item", outcomes, attempts, want)
			}
		}
		c.Agents[2].Break(broken.NoRegistry)
		if got := runAs(c, "a", "", api.TaskRequest{Image: "missing"}); got.Outcome != api.OutcomeImageNotFound {
			c.T.Errorf("a broken node has turned the mistake into %s", got.Outcome)
		}
		if got := setAsideNodes(c); len(got) > 0 {
			c.T.Errorf("%v are set aside", got)
		}
	})
}

func TestUndrainingANodeEndsItsBeingSetAside(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 2}, func(c *simulation.Cluster) {
		c.Agents[0].Break(broken.NoRegistry)
		runItems(c, "a", simulation.Script("exit", "0"), 1)
		if got := setAsideNodes(c); len(got) != 1 {
			c.T.Fatalf("%v are set aside, want one node", got)
		}
		must(c.Client.As(simulation.Operator).Drain(c.T.Context(), "a1", false))
		wantNoneSetAside(c)
	})
}

func TestANodeReturnsWithoutATrialAndStaysAsideThroughAnElection(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 2}, func(c *simulation.Cluster) {
		c.Agents[0].Break(broken.NoRegistry)
		// A second item could be placed in the simulated instant in which the node is set aside, and so count as a trial.
		runItems(c, "a", simulation.Script("exit", "0"), 1)
		c.Leader().Crash()
		c.Until(time.Minute, "the next leader has the node set aside", func() bool { return c.Leader() != nil && len(setAsideNodes(c)) == 1 })
		c.Until(4*time.Minute, "the record expires", func() bool { return len(setAsideNodes(c)) == 0 })
	})
}
