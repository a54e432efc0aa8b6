package simulation_test

import (
	"errors"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

// startIdle submits an idle task, and waits until it runs.
func startIdle(c *simulation.Cluster, client *api.Client, total time.Duration) *api.Task {
	c.T.Helper()
	id, err := c.Client.Submit(c.T.Context(), "idle", api.TaskRequest{Image: "fake:1", Idle: true, Timeouts: api.Timeouts{Total: api.Duration(total)}})
	if err != nil {
		c.T.Fatal(err)
	}
	var got *api.Task
	c.Until(time.Minute, "the idle task runs", func() bool {
		got, err = client.Get(c.T.Context(), id)
		return err == nil && got.State == api.StateRunning
	})
	return got
}

// wantEndAtDeadline waits for a task, which must end within a second of the deadline.
func wantEndAtDeadline(c *simulation.Cluster, client *api.Client, id string, deadline time.Time) {
	c.T.Helper()
	got, err := client.Wait(c.T.Context(), id)
	if err != nil {
		c.T.Fatal(err)
	}
	if late := got.FinishedAt.Sub(deadline); got.Outcome != api.OutcomeDeadlineExceeded || late < 0 || late > time.Second || len(got.Attempts) != 1 {
		c.T.Errorf("got %s (%s) %v after the deadline, with %d attempts", got.Outcome, got.Reason, late, len(got.Attempts))
	}
	c.T.Logf("it ended %v after the deadline: %s", got.FinishedAt.Sub(deadline), got.Reason)
}

func TestAForgottenIdleTaskEndsAfterAnHour(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		client := c.Client.As("user")
		defer client.Close()
		idle := startIdle(c, client, 0)
		wantEndAtDeadline(c, client, idle.ID, idle.SubmittedAt.Add(time.Hour))
	})
}

func TestAMovedDeadlineOutlastsItsLeader(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1, SnapshotEntries: 2}, func(c *simulation.Cluster) {
		client := c.Client.As("user")
		defer client.Close()
		ctx, idle := c.T.Context(), startIdle(c, client, 30*time.Second)
		for _, n := range c.Controls { // the followers forward it
			one := c.Client.API(n)
			if got, err := one.SetDeadline(ctx, idle.ID, 10*time.Minute); err != nil || time.Until(got.Deadline) < 9*time.Minute {
				c.T.Fatalf("at %s: got %+v, %v", n.Name(), got, err)
			}
			one.Close()
		}
		old := c.Leader()
		old.Crash()
		time.Sleep(time.Minute) // in the bubble's time, until the first deadline has passed
		old.Restart()
		moved, err := client.SetDeadline(ctx, idle.ID, time.Minute)
		if err != nil || moved.State != api.StateRunning {
			c.T.Fatalf("after the first deadline: got %+v, %v", moved, err)
		}
		c.Leader().Crash()
		wantEndAtDeadline(c, client, idle.ID, moved.Deadline)
		_, err = client.SetDeadline(ctx, idle.ID, time.Minute)
		if p, ok := errors.AsType[*api.Problem](err); !ok || p.Code != api.CodeNotRunning {
			c.T.Errorf("for the finished task: got %v, want not_running", err)
		}
		for _, n := range c.Controls {
			if !n.Up() {
				n.Restart()
			}
		}
	})
}

// A released control node could not read the command, so it must not get into the log.
func TestIdleTasksAndDeadlinesWaitForTheUpgrade(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1, Released: func(string) bool { return true }}, func(c *simulation.Cluster) {
		client := c.Client.As("user")
		defer client.Close()
		ctx := c.T.Context()
		id, err := c.Client.Submit(ctx, "plain", simulation.Script("sleep", "5s"))
		if err != nil {
			c.T.Fatal(err)
		}
		_, moving := client.SetDeadline(ctx, id, time.Minute)
		_, submitting := client.Submit(ctx, api.TaskRequest{Image: "fake:1", Idle: true}, api.SubmitOptions{})
		for _, err := range []error{moving, submitting} {
			if p, ok := errors.AsType[*api.Problem](err); !ok || p.Code != api.CodeUpgrade {
				c.T.Errorf("got %v, want upgrade_pending", err)
			}
		}
	})
}
