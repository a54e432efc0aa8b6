package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"ecs/proto/api"
	"ecs/test/images"
)

const (
	crowdSchedules = 10_000
	scheduleRounds = 3 // each takes a minute
)

// scheduleRow has the milliseconds from each due time of a team's schedule, beside one kind of work of another team.
type scheduleRow struct {
	Beside   string    `json:"beside"`
	Accepted []float64 `json:"accepted_ms"`
	Finished []float64 `json:"finished_ms"`
}

// measureSchedules times the runs of one team's schedule while another team has nothing, a large batch, and as many schedules.
func measureSchedules(ctx context.Context, o options, engine *client.Client) (rows []scheduleRow, err error) {
	work := api.BatchRequest{Task: api.TaskRequest{Image: images.Busybox, Command: []string{"true"}}}
	err = withCluster(ctx, engine, o.installation(), func(c *cluster) error {
		key, err := c.api.MakeKey(ctx, api.KeyRequest{Role: api.RoleRun, Team: "busy", Rate: new(0)})
		if err != nil {
			return err
		}
		busy, err := api.New(c.Endpoints, key.ID, key.Secret, api.WithRoots(c.Roots()))
		if err != nil {
			return err
		}
		defer busy.Close()
		beside := func(name string, first time.Time) error {
			row, err := timeRuns(ctx, c.api, work, first)
			row.Beside = name
			rows = append(rows, row)
			return err
		}
		if err := beside("nothing", minuteAfter(2*time.Second)); err != nil {
			return err
		}
		b, err := busy.SubmitBatch(ctx, work, make([]api.BatchItem, 10*crowdSchedules), "")
		if err == nil {
			err = beside("a large batch", minuteAfter(2*time.Second))
		}
		if err == nil {
			_, err = busy.CancelBatch(ctx, b.ID)
		}
		if err != nil {
			return err
		}
		first := minuteAfter(50 * time.Second)
		if err := storeSchedules(ctx, busy, work, crowdSchedules, first); err != nil {
			return err
		}
		err = beside(fmt.Sprint(crowdSchedules, " schedules"), first)
		_, stopped := c.api.RevokeKeyAndStop(ctx, key.ID)
		return errors.Join(err, stopped)
	})
	if err != nil {
		return nil, err
	}
	return rows, nil
}

func minuteAfter(d time.Duration) time.Time {
	return time.Now().UTC().Add(d + time.Minute).Truncate(time.Minute)
}

// storeSchedules stores the schedules s0, s1 and so on, which are due in each of scheduleRounds minutes from first on.
func storeSchedules(ctx context.Context, owner *api.Client, work api.BatchRequest, count int, first time.Time) error {
	ctx, cancel := context.WithDeadline(ctx, first)
	defer cancel()
	timing := api.Timing{Cron: fmt.Sprintf("%d-%d * * * *", first.Minute(), (first.Minute()+scheduleRounds-1)%60)}
	var callers errgroup.Group
	callers.SetLimit(32)
	for i := range count {
		r := api.ScheduleRequest{Timing: timing, BatchRequest: work}
		r.Name = fmt.Sprint("s", i)
		callers.Go(func() error {
			_, err := owner.ScheduleTask(ctx, r)
			return err
		})
	}
	return callers.Wait()
}

// timeRuns stores a schedule, and reads the times of its runs from their batches.
func timeRuns(ctx context.Context, owner *api.Client, work api.BatchRequest, first time.Time) (row scheduleRow, err error) {
	if err := storeSchedules(ctx, owner, work, 1, first); err != nil {
		return row, err
	}
	for due := first; len(row.Accepted) < scheduleRounds; due = due.Add(time.Minute) {
		if err := pause(ctx, time.Until(due)+5*time.Second); err != nil {
			return row, err
		}
		b, err := owner.Batch(ctx, "s0", 50*time.Second)
		if err != nil {
			return row, err
		}
		if b.Counts.Succeeded != 1 || b.SubmittedAt.Before(due) {
			return row, fmt.Errorf("the run that was due at %s has not succeeded: %+v", due, b)
		}
		row.Accepted, row.Finished = append(row.Accepted, 1000*b.SubmittedAt.Sub(due).Seconds()), append(row.Finished, 1000*b.FinishedAt.Sub(due).Seconds())
	}
	return row, nil
}

func printSchedules(w *strings.Builder, rows []scheduleRow) {
	fmt.Fprint(w, "a scheduled run of `true` from its due time on, while another team fills the machine\n\n")
	t := newTable(w, "beside", "accepted p50 ms", "worst", "finished p50 ms", "worst", "ratio to a large batch")
	for _, r := range rows {
		t.row("%s\t%.1f\t%.1f\t%.0f\t%.0f\t%.2f", r.Beside, median(r.Accepted), slices.Max(r.Accepted), median(r.Finished), slices.Max(r.Finished), median(r.Finished)/median(rows[1].Finished))
	}
	t.end()
}
