package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// runAs runs a task to its end. key is its idempotency key, and may be empty.
func runAs(c *simulation.Cluster, user, key string, req api.TaskRequest) *api.Task {
	c.T.Helper()
	client := c.Client.As(user)
	got, err := client.Submit(context.Background(), req, api.SubmitOptions{Key: key, Awaited: true})
	if err == nil {
		got, err = client.Wait(context.Background(), got.ID)
	}
	if err != nil {
		c.T.Fatal(err)
	}
	return got
}

func TestOneOwnerMakesNoTaskOfAnotherRunTwice(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1, MaxFinished: 20}, func(c stored) {
		once := simulation.Script("spew", "100000")
		once.Delivery, once.Retention = string(task.AtMostOnce), api.Duration(168*time.Hour)
		first := runAs(c.Cluster, "a", "payment", once)
		for range 30 {
			runAs(c.Cluster, "b", "", simulation.Script("exit", "0"))
		}
		c.Until(time.Minute, "the records fit", func() bool { return c.Leader().Snapshot().Counts().Finished == 20 })
		if again := runAs(c.Cluster, "a", "payment", once); again.ID != first.ID || len(c.objectsOf(first.ID)) == 0 {
			c.T.Errorf("the repeated request got task %s, want %s with its stored result", again.ID, first.ID)
		}
		status, err := c.Client.As(simulation.Operator).Cluster(context.Background())
		if err != nil || strings.Contains(fmt.Sprint(status.Health.Warnings), "room") {
			c.T.Errorf("got %+v, %v, want no warning about results that were read", status.Health, err)
		}
	})
}

func TestUsageSurvivesLeadersAndDeletedRecords(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1, MaxFinished: 4, SnapshotEntries: 16}, func(c *simulation.Cluster) {
		ctx, client := context.Background(), c.Client.As("a")
		failing := simulation.Script("burn", "2s", ";", "exit", "1")
		failing.Retry.Program = 1
		var reserved float64
		const rounds = 6
		for round := range rounds {
			got, err := client.Submit(ctx, failing, api.SubmitOptions{Awaited: true})
			if err != nil {
				c.T.Fatal(err)
			}
			if round%2 == 0 {
				leader := c.Leader()
				leader.Crash()
				leader.Restart()
			}
			if got, err = client.Wait(ctx, got.ID); err != nil {
				c.T.Fatal(err)
			}
			c.Settle(time.Minute)
			for _, a := range c.Leader().Snapshot().Task(task.ID(got.ID)).Attempts {
				reserved += 0.25 * a.EndedAt.Sub(a.PlacedAt).Seconds()
			}
			if round == 0 {
				if _, err := client.Remove(ctx, got.ID); err != nil {
					c.T.Fatal(err)
				}
			}
			c.Ready(time.Minute, 3)
		}
		c.Until(time.Minute, "the records fit", func() bool { return c.Leader().Snapshot().Counts().Finished == 4 })
		c.Settle(time.Minute)
		report, err := client.Usage(ctx, api.UsageOptions{})
		if err != nil {
			c.T.Fatal(err)
		}
		if got := report.Owners[0].Total; got.Tasks != rounds || got.Attempts != 2*rounds || got.UsedCPUSeconds != 4*rounds || got.DeletedEarly != 1 ||
			math.Abs(got.ReservedCPUSeconds-reserved) > 0.01 || math.Abs(got.ReservedGiBSeconds-reserved) > 0.01 {
			c.T.Errorf("got %+v, want %d tasks with two attempts of 2 s, which have reserved %.3f s", got, rounds, reserved)
		}
	})
}

func TestSettingsApplyEverywhereWithoutARestart(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1, SnapshotEntries: 8}, func(c *simulation.Cluster) {
		ctx, values := context.Background(), map[string]*string{"registries": new("only.example"), "max_finished": new("1")}
		for range 3 {
			runAs(c, "a", "", simulation.Script("exit", "0"))
		}
		if _, err := c.Client.As(simulation.Operator).ChangeSettings(ctx, values); !errors.Is(err, &api.Problem{Code: api.CodeForbidden}) {
			c.T.Errorf("got %v for a key that is no admin", err)
		}
		if _, err := c.Client.As(simulation.Admin).ChangeSettings(ctx, values); err != nil {
			c.T.Fatal(err)
		}
		c.Until(time.Minute, "the leader keeps one record", func() bool { return c.Leader().Snapshot().Counts().Finished == 1 })
		leader := c.Leader()
		leader.Crash()
		leader.Restart()
		c.AddControl()
		c.Until(time.Minute, "all nodes have noted their settings", func() bool { return c.Leader() != nil && len(c.Leader().Snapshot().Settings().Local) == 4 })
		for _, n := range c.Controls {
			if status, err := c.Client.Do(ctx, n, "POST", "/v2/tasks", "", simulation.Script("exit", "0"), new(api.Task)); status != 403 {
				c.T.Errorf("%s: got %d, %v for a forbidden image", n.Name(), status, err)
			}
		}
	})
}
