package simulation_test

import (
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/broken"
	"ecs/test/simulation"
)

// breakAll gives all agents a fault, or repairs them.
func breakAll(c *simulation.Cluster, fault broken.Fault) {
	for _, a := range c.Agents {
		a.Break(fault)
	}
}

// fromFailingRegistry returns a request for a short task whose image is affected by broken.Outage.
func fromFailingRegistry(name string) api.TaskRequest {
	req := simulation.Script("sleep", "1s")
	req.Image = broken.FailingRegistry + "/" + name + ":1"
	req.Delivery = api.DeliveryAtMostOnce
	return req
}

// attemptsOfAll returns the number of attempts of all tasks, and that of the task with the most.
func attemptsOfAll(c *simulation.Cluster) (all, most int) {
	for t := range c.Leader().Snapshot().Newest(0) {
		all += len(t.Attempts)
		most = max(most, len(t.Attempts))
	}
	return all, most
}

func wantNoneSetAside(c *simulation.Cluster) {
	c.T.Helper()
	if got := setAsideNodes(c); len(got) > 0 {
		c.T.Errorf("%v are set aside", got)
	}
}

func TestAShortOutageOfTheRegistryCostsABatchOnlyAFewSecondsMore(t *testing.T) {
	for _, lasts := range []time.Duration{12 * time.Second, 35 * time.Second} {
		simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
			breakAll(c, broken.Outage)
			defer time.AfterFunc(lasts, func() { breakAll(c, "") }).Stop()
			began := time.Now()
			outcomes, _ := runItems(c, "a", fromFailingRegistry("app"), 40)
			const withoutOutage = 4 * time.Second
			more := time.Since(began) - lasts - withoutOutage
			if outcomes[api.OutcomeExited] != 40 || more > 7*time.Second {
				c.T.Errorf("after an outage of %v: got %v, and %v more", lasts, outcomes, more)
			}
			wantNoneSetAside(c)
		})
	}
}

func TestABatchAndAScheduledRunOutlastHalfAnHourWithoutTheirRegistry(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		ctx, client := c.T.Context(), c.Client.As("user")
		breakAll(c, broken.Outage)
		req := fromFailingRegistry("app")
		req.Timeouts.Queue = api.Duration(2 * time.Minute)
		req.Timeouts.Pull = api.Duration(30 * time.Second)
		batch := must(client.SubmitBatch(ctx, api.BatchRequest{Task: req}, make([]api.BatchItem, 200), ""))
		schedule := aSchedule("nightly", "0 0 1 7 *")
		schedule.Task = fromFailingRegistry("report")
		must(client.ScheduleTask(ctx, schedule))
		must(client.StartSchedule(ctx, "nightly", ""))

		for round := range 3 {
			time.Sleep(10 * time.Minute)
			for _, owner := range []string{"user", "other"} {
				began := time.Now()
				got := runAs(c, owner, "", simulation.Script("exit", "0"))
				if got.Outcome != api.OutcomeExited || time.Since(began) > time.Second {
					c.T.Errorf("other work of %s got %s after %v", owner, got.Outcome, time.Since(began))
				}
			}
			if because := must(client.Batch(ctx, batch.ID, 0)).WaitingBecause; !strings.Contains(because, "502") {
				c.T.Errorf("the batch waits because %q, want the registry's response", because)
			}
			if round == 0 {
				old := c.Leader()
				old.Crash()
				c.Until(time.Minute, "there is a new leader", func() bool { return c.Leader() != nil })
				old.Restart()
			}
		}
		if all, most := attemptsOfAll(c); all > 130 || most > 55 {
			c.T.Errorf("the tasks had %d attempts, and one had %d", all, most)
		}

		breakAll(c, "")
		c.Until(90*time.Second, "all items have ended", func() bool {
			counts := c.Leader().Snapshot().Counts()
			return counts.Pending+counts.Live == 0
		})
		for b := range c.Leader().Snapshot().Batches() {
			if b.Succeeded != b.Items {
				c.T.Errorf("%d of %d items have succeeded", b.Succeeded, b.Items)
			}
		}
		wantNoneSetAside(c)
	})
}

func TestAResumeWaitsForItsWholePullTimeoutEachTime(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 2}, func(c stored) {
		const limit = 100 * time.Second
		ctx, box := c.T.Context(), c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Pull: api.Duration(limit)}})
		must(box.Pause(ctx))
		breakAll(c.Cluster, broken.NoRegistry)
		for range 2 {
			began := time.Now()
			_, err := box.Resume(ctx, 0)
			took := time.Since(began)
			if err == nil || !strings.Contains(err.Error(), "can't be reached") || (took-limit).Abs() > 5*time.Second {
				c.T.Errorf("got %v after %v, want the source's reason after %v", err, took, limit)
			}
		}
		defer time.AfterFunc(30*time.Second, func() { breakAll(c.Cluster, "") }).Stop()
		if got := must(box.Resume(ctx, 0)); got.State != api.StateRunning {
			c.T.Errorf("the sandbox is %s after the outage", got.State)
		}
	})
}

func TestAnOutageThatDoesNotEndFailsEachKindOfTaskAtItsLimit(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1}, func(c *simulation.Cluster) {
		breakAll(c, broken.Outage)
		req := fromFailingRegistry("app")
		req.Timeouts.Queue = api.Duration(10 * time.Second)
		began := time.Now()
		got := runAs(c, "a", "", req)
		took := time.Since(began)
		inTime := took >= task.DefaultPull && took < task.DefaultPull+15*time.Second
		if got.Outcome != api.OutcomeImageUnavailable || !strings.Contains(got.Reason, "502") || !inTime {
			c.T.Errorf("a task got %s (%s) after %v, want the reason at its pull timeout",
				got.Outcome, got.Reason, took)
		}

		req.Timeouts.Total = api.Duration(time.Minute)
		if got := runAs(c, "a", "", req); got.Outcome != api.OutcomeDeadlineExceeded {
			c.T.Errorf("a task with a total timeout got %s", got.Outcome)
		}

		began = time.Now()
		outcomes, attempts := runItems(c, "a", fromFailingRegistry("app"), 500)
		took = time.Since(began)
		if outcomes[api.OutcomeImageUnavailable] != 500 || attempts > 110 || (took-time.Hour).Abs() > time.Minute {
			c.T.Errorf("a batch got %v with %d attempts after %v, want an end after an hour", outcomes, attempts, took)
		}
	})
}
