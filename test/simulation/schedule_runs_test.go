package simulation_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

func wantAttention(c *simulation.Cluster, client *api.Client, reason, cause string) {
	c.T.Helper()
	got := must(client.Schedule(c.T.Context(), api.ScheduleRef{Name: "a"})).Attention
	if got == nil {
		got = new(api.ScheduleAttention)
	}
	if got.Reason != reason || !strings.Contains(got.Cause, cause) {
		c.T.Fatalf("got %+v, want the reason %q and the cause %q", got, reason, cause)
	}
}

func TestMissedTimesCanBeRun(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		ctx, client, ref := c.T.Context(), c.Client.As("user"), api.ScheduleRef{Name: "a"}
		wantResult := func(id, outdated string) {
			c.T.Helper()
			b := must(client.Batch(ctx, "a", 0))
			if b.ID != id || (b.OutdatedBecause == "") != (outdated == "") || !strings.Contains(b.OutdatedBecause, outdated) {
				c.T.Fatalf("got %s (outdated: %q), want %s (outdated: %q)", b.ID, b.OutdatedBecause, id, outdated)
			}
		}
		ranFor := func(b *api.Batch, at string) string {
			c.T.Helper()
			must(client.Batch(ctx, b.ID, time.Minute))
			env := c.Leader().Snapshot().Task(task.ID(b.ID + "-000000")).Spec.Env
			if want := "ECS_SCHEDULED_AT=2000-01-01T" + at + ":00+01:00"; !slices.Contains(env, want) {
				c.T.Fatalf("got the variables %q, want %s", env, want)
			}
			return b.ID
		}
		catchUp := func(at string) string {
			return ranFor(must(client.StartScheduleAt(ctx, "a", "2000-01-01T"+at, "")), at)
		}
		must(client.SetSecret(ctx, "TOKEN", api.SecretRequest{Value: "v"}))
		r := aSchedule("a", "* * * * *", "exit", "1")
		r.TimeZone, r.Task.Secrets = "Europe/Berlin", []string{"TOKEN"}
		must(client.ScheduleTask(ctx, r))
		nextMinute()
		first := ranFor(must(client.Batch(ctx, "a", 0)), "01:01")
		ranFor(must(client.RetryBatch(ctx, first, "")), "01:01")
		wantAttention(c, client, api.ScheduleFailed, "01:01 CET, the only item failed")

		r.Task.Command = simulation.Script("print", "hi").Command
		must(client.ScheduleTask(ctx, r))
		catchUp("00:30")
		wantResult(first, "")
		wantAttention(c, client, api.ScheduleFailed, "01:01 CET")

		must(0, client.RemoveSecret(ctx, "TOKEN", ""))
		nextMinute()
		nextMinute()
		wantAttention(c, client, api.ScheduleFailed, "01:03 CET was refused")
		if _, err := client.ResumeSchedule(ctx, ref); err == nil || !strings.Contains(err.Error(), "TOKEN") {
			c.T.Errorf("resume without the secret: got %v", err)
		}
		must(client.SetSecret(ctx, "TOKEN", api.SecretRequest{Value: "v"}))
		wantResult(catchUp("01:02"), "01:03")
		second := catchUp("01:02")

		must(0, client.DeleteSchedule(ctx, ref))
		wantResult(second, "removed")
		must(client.ScheduleTask(ctx, r))
		catchUp("01:00")
		wantResult(second, "removed")
		wantResult(catchUp("01:02"), "removed")
		wantResult(catchUp("01:03"), "")

		must(0, client.RemoveSecret(ctx, "TOKEN", ""))
		nextMinute()
		must(client.SetSecret(ctx, "TOKEN", api.SecretRequest{Value: "v"}))
		wantResult(catchUp("01:04"), "")
		wantAttention(c, client, "", "")
	})
}

func TestAScheduleThatWasStoredWhileTheClockWasAheadRecovers(t *testing.T) {
	clock := &wallClock{speed: 1}
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, ScheduleClock: clock.read}, func(c *simulation.Cluster) {
		clock.set(utc("1999-01-01 02:59"))
		must(c.Client.As("user").ScheduleTask(c.T.Context(), aSchedule("a", "0 3 * * *", "print", "hi")))
		time.Sleep(70 * time.Second)
		wantLastRun(c, c.Client.As("user"), api.RunSucceeded, "")
	})
}

func TestARetryThatSucceedsEndsTheNeedForAttention(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		ctx, client := c.T.Context(), c.Client.As("user")
		must(client.ScheduleTask(ctx, aSchedule("a", "@yearly", "sleep", "10s")))
		run := must(client.StartSchedule(ctx, "a", ""))
		must(client.CancelBatch(ctx, run.ID))
		must(client.Batch(ctx, run.ID, time.Minute))
		wantAttention(c, client, api.ScheduleFailed, "the only item was cancelled")
		must(client.Batch(ctx, must(client.RetryBatch(ctx, run.ID, "")).ID, time.Minute))
		wantAttention(c, client, "", "")
	})
}
