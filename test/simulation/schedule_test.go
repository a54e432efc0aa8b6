package simulation_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/harness/scale"
	"ecs/test/simulation"
)

func aSchedule(name, cron string, script ...string) api.ScheduleRequest {
	return api.ScheduleRequest{Timing: api.Timing{Cron: cron}, BatchRequest: api.BatchRequest{Name: name, Task: simulation.Script(script...)}}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// nextMinute waits until the runs of the next minute have had time to start.
func nextMinute() { time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(70 * time.Second))) }

func wantLastRun(c *simulation.Cluster, client *api.Client, state, reason string) {
	c.T.Helper()
	if runs := must(client.Schedule(c.T.Context(), api.ScheduleRef{Name: "a"})).Runs; len(runs) == 0 || runs[0].State != state || !strings.Contains(runs[0].Reason, reason) {
		c.T.Fatalf("got the runs %+v, want the last one %s with the reason %q", runs, state, reason)
	}
}

func TestRunsThatDoNotStartAreVisibleAndCallTheWebhook(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		ctx, client, ref := c.T.Context(), c.Client.As("user"), api.ScheduleRef{Name: "a"}
		rc, stop := receive(c)
		defer stop()
		must(client.SetSecret(ctx, "TOKEN", api.SecretRequest{Value: "v"}))
		r := aSchedule("a", "* * * * *", "sleep", "80s", ";", "exit", "1")
		r.Webhook, r.Task.Secrets = aWebhook, []string{"TOKEN"}
		must(client.ScheduleTask(ctx, r))
		nextMinute()
		wantLastRun(c, client, api.RunRunning, "")
		if _, err := client.StartSchedule(ctx, "a", ""); !errors.Is(err, &api.Problem{Code: api.CodeStale}) {
			c.T.Errorf("a manual run beside another: got %v", err)
		}
		nextMinute()
		wantLastRun(c, client, api.RunSkipped, "had not finished")
		if b := must(client.Batch(ctx, "a", time.Minute)); b.OutdatedBecause != "" || !b.Scheduled {
			c.T.Errorf("got %+v for a run that has just ended", b)
		}
		must(0, client.RemoveSecret(ctx, "TOKEN", ""))
		nextMinute()
		wantLastRun(c, client, api.RunFailed, "TOKEN")
		if b := must(client.Batch(ctx, "a", 0)); !strings.Contains(b.OutdatedBecause, "TOKEN") {
			c.T.Errorf("the older results pass for the newest: %+v", b)
		}
		must(client.PauseSchedule(ctx, ref))
		nextMinute()
		nextMinute()
		if runs := must(client.Schedule(ctx, ref)).Runs; len(runs) != 4 || runs[0].Until.Sub(runs[0].DueAt) != time.Minute || runs[3].State != api.RunFailed {
			c.T.Errorf("got %+v, want one record for the pause, and the first run failed", runs)
		}
		c.Until(time.Hour, "all calls are accepted", func() bool { return c.Leader().Snapshot().DeliveryCount() == 0 })
		var events []string
		rc.mu.Lock()
		defer rc.mu.Unlock()
		for e := range maps.Values(rc.accepted) {
			events = append(events, fmt.Sprint(e.Type, " ", e.Data.Name, " ", e.Data.Run != nil))
		}
		if slices.Sort(events); strings.Join(events, ", ") != "batch.finished a false, schedule.failed a true, schedule.skipped a true" {
			c.T.Errorf("got the events %q", events)
		}
	})
}

func TestNoRunStartsInACopyTwiceAfterARestoreOrForARevokedKey(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		ctx := c.T.Context()
		must(c.Leader().MakeKey("user", "secret"))
		must(c.Client.As("user").ScheduleTask(ctx, aSchedule("a", "* * * * *", "print", "hi")))
		backup := c.Leader().Backup()
		drill := c.Copy(backup)
		drill.Start()
		c.AddAgentTo(drill)
		nextMinute()
		wantLastRun(c, c.Client.As("user"), api.RunSucceeded, "")
		wantLastRun(c, c.Client.API(drill), api.RunSkipped, "restored copy")
		if _, err := c.Client.API(drill).StartSchedule(ctx, "a", ""); err == nil || len(slices.Collect(drill.Snapshot().Batches())) > 0 {
			c.T.Error("the copy has started a run")
		}
		drill.Stop()

		c.Leader().Crash()
		restored := c.RestoreAt(c.Controls[0].Name(), backup)
		c.Replace(restored)
		restored.Restart()
		c.Until(5*time.Minute, "the restored cluster runs the schedule", func() bool { return len(c.Starts()) == 2 })
		runs := restored.Snapshot().Schedules().Find("user", "a").Runs
		if first := runs[len(runs)-1]; !strings.Contains(first.Reason, "restored") || !first.DueAt.Equal(utc("2000-01-01 00:01")) {
			c.T.Errorf("got %+v for the due time that had started after the backup", first)
		}

		// The simulation's authenticator knows no revocations, so this also shows that the log refuses the run by itself.
		must(c.Client.As(simulation.Admin).RevokeKey(ctx, "user"))
		nextMinute()
		if wantLastRun(c, c.Client.As("user"), api.RunFailed, "the key"); len(c.Starts()) != 2 {
			c.T.Error("a run has started for a revoked key")
		}
	})
}

func TestRunsKeepTheFilesOfAScheduleThatWasReplaced(t *testing.T) {
	store := new(storetest.Memory)
	simulation.Bubble(t, simulation.Options{Store: store, Agents: 1}, func(c *simulation.Cluster) {
		ctx, client := c.T.Context(), c.Client.As("user")
		begin := func(text string) (upload string, finish func()) {
			r := aSchedule("a", "@yearly", "cat", "/shared", ";", "cat", "/own", ";", "exit")
			r.Task.AwaitFiles, r.ItemFiles = true, true
			upload = must(client.ScheduleBatch(ctx, r, slices.Values([]api.BatchItem{{Args: []string{"1"}}}))).Upload
			write := func(to io.Writer, name string) error { _, err := to.Write(tarWith(text, name)); return err }
			must(0, client.SendItemFiles(ctx, upload, 0, 1, func(_ int, to io.Writer) error { return write(to, "own") }))
			return upload, func() {
				must(0, client.SendBatchFiles(ctx, upload, func(to io.Writer) error { return write(to, "shared") }))
			}
		}
		prints := func(b *api.Batch, want string) string {
			c.T.Helper()
			if got := must(client.BatchResults(ctx, b.ID, api.ResultOptions{Wait: time.Minute})).Results; len(got) != 1 || got[0].Stdout == nil || got[0].Stdout.Data != want {
				c.T.Fatalf("got %+v, want the output %q", got, want)
			}
			return b.ID
		}
		old, finish := begin("1")
		finish()
		finish() // as after a lost response
		_, finish = begin("2")
		first := prints(must(client.StartSchedule(ctx, "a", "")), "11")
		finish()
		restartLeader(c, time.Second)
		time.Sleep(time.Minute)
		retry := prints(must(client.RetryBatch(ctx, first, "")), "11")
		prints(must(client.StartSchedule(ctx, "a", "")), "22")
		if kept, inputs := c.Leader().Snapshot().StoredBy("user"), int64(4*len(tarWith("1", "own"))); kept > inputs+100 {
			c.T.Errorf("%d bytes are stored for inputs of %d, so the runs have copies", kept, inputs)
		}
		hasOld := func() bool { return strings.Contains(strings.Join(store.Names(), " "), old) }
		if !hasOld() {
			c.T.Fatal("the store has no folder for the first input")
		}
		must(0, errors.Join(client.DeleteBatch(ctx, retry), client.DeleteBatch(ctx, first)))
		c.Until(10*time.Minute, "the first input's files are deleted", func() bool { return !hasOld() })
	})
}

// The bubble's time does not pass while the control nodes compute, so the test counts the runs that start first.
func TestThousandsOfSchedulesOfOneOwnerDoNotDelayAnother(t *testing.T) {
	many := scale.Of(1100, 10_000)
	simulation.Bubble(t, simulation.Options{Controls: 1, Capacity: task.Capacity{MilliCPU: 16_000, Memory: 64 << 30}}, func(c *simulation.Cluster) {
		var callers sync.WaitGroup
		for caller := range 20 {
			callers.Go(func() {
				for client, i := c.Client.As("busy"), caller; i < many; i += 20 {
					must(client.ScheduleTask(c.T.Context(), aSchedule(fmt.Sprint("s", i), "1 0 * * *", "sleep", "100ms")))
				}
			})
		}
		callers.Wait()
		must(c.Client.As("user").ScheduleTask(c.T.Context(), aSchedule("a", "1 0 * * *", "print", "hi")))
		nextMinute()
		c.Until(5*time.Minute, "every run has succeeded", func() bool {
			return !slices.ContainsFunc(slices.Collect(c.Leader().Snapshot().Schedules().All()), func(s *state.Schedule) bool {
				return len(s.Runs) != 1 || s.Runs[0].Ends == nil || s.Runs[0].Ends.Succeeded != 1
			})
		})
		all, before := c.Leader().Snapshot().Schedules(), 0
		own := all.Find("user", "a")
		for s := range all.All() {
			if s.StartedSeq < own.StartedSeq {
				before++
			}
		}
		late := c.StartTimes(string(own.Runs[0].Batch))[0].Sub(own.Runs[0].DueAt)
		c.T.Logf("%d of %d runs were accepted first, and the other owner's program started after %s", before, many, late)
		if before >= 500 || late > 500*time.Millisecond {
			c.T.Error("the other owner's run was delayed")
		}
	})
}
