package tasks

import (
	"context"
	"fmt"
	"slices"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// taskOfName returns the task that a name stands for. That is t, unless it is the name of a schedule.
func taskOfName(ctx context.Context, console *cli.Console, client *api.Client, name string, t *api.Task) (string, error) {
	switch {
	case api.CheckName(name) != nil:
		return t.ID, nil
	case mayBeOfEarlierRun(ctx, client, name, t):
		return taskOfNewestRun(ctx, client, name)
	case t.Batch != "" && t.State != api.StateFinished:
		return t.ID, nil
	}
	s, err := client.Schedule(ctx, api.ScheduleRef{Name: name}) // most names have none, and neither have earlier releases
	isScheduled := err == nil && s.Spec.Labels[api.NameLabel] == name
	if isScheduled && t.Batch == "" {
		if t.Finished() {
			console.Say("%s stands for the newest run of its schedule, and not for the task %s", name, cli.Cell(t.ID))
		}
		return taskOfNewestRun(ctx, client, name)
	}
	if isScheduled && len(s.Runs) > 0 {
		return t.ID, refuseOlder(t, name, s.Runs[0])
	}
	if t.Batch != "" { // its schedule may have missed a run before it was removed
		if run, err := client.Batch(ctx, name, 0); err == nil {
			return t.ID, refuseOutdated(run, t.ID)
		}
	}
	return t.ID, nil
}

// mayBeOfEarlierRun reports whether a task is of a run for an earlier time, or of a finished retry of a scheduled task.
func mayBeOfEarlierRun(ctx context.Context, client *api.Client, name string, t *api.Task) bool {
	if t.Batch == "" {
		return false
	}
	b, err := client.Batch(ctx, t.Batch, 0)
	if err != nil || b.Name != name { // a task can outlive its batch
		return false
	}
	isRetry := b.RetryOf != "" && b.Counts.Items == 1
	return !b.CatchUpAt.IsZero() || isRetry && t.State == api.StateFinished
}

// taskOfNewestRun returns the task of the batch that a name stands for, or of that batch's last retry.
func taskOfNewestRun(ctx context.Context, client *api.Client, name string) (string, error) {
	run, err := client.Batch(ctx, name, 0)
	if err != nil {
		return "", err
	}
	batches := slices.Concat([]string{run.ID}, run.Retries)
	id := batches[len(batches)-1] + "-000000" // a scheduled task is a batch with one item
	return id, refuseOutdated(run, id)
}

// refuseOutdated returns an error if a run is older than its schedule promises. id is the run's task.
func refuseOutdated(run *api.Batch, id string) error {
	if run.OutdatedBecause == "" {
		return nil
	}
	return fmt.Errorf("the newest run of %s is outdated: %s\n(to use it anyway, give its id: %s)",
		run.Name, run.OutdatedBecause, id)
}

// refuseOlder returns an error if t is the newest task of a name only because a later run of its schedule has no task.
func refuseOlder(t *api.Task, name string, r api.ScheduleRun) error {
	if (r.Batch == "" || r.Batch != t.Batch) && r.Last().After(t.FinishedAt) {
		return fmt.Errorf("the newest run of schedule %s has no task (%s: %s): use `ecsctl batch results %[1]s`, "+
			"or give the id of the older task, %[4]s", name, r.State, r.Details(), t.ID)
	}
	return nil
}
