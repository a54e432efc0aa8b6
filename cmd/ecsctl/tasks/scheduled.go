package tasks

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ecs/proto/api"
)

// origin is the batches from which a task comes. A task can outlive them, so either may be nil.
type origin struct {
	batch *api.Batch
	first *api.Batch // with which the chain of retries has begun
}

// originOf looks up the batches of a task.
func originOf(ctx context.Context, client *api.Client, t *api.Task) (o origin, _ error) {
	for id := t.Batch; id != ""; {
		b, err := client.Batch(ctx, id, 0)
		if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			break
		}
		if err != nil {
			return o, fmt.Errorf("look for batch %s: %w", id, err)
		}
		if o.batch == nil {
			o.batch = b
		}
		if id = b.RetryOf; id == "" {
			o.first = b
		}
	}
	return o, nil
}

// isRunOf reports whether the schedule of a name is known to have started the first batch.
func (o origin) isRunOf(name string) bool {
	return o.first != nil && o.first.Scheduled && o.first.Name == name
}

// mayBeOfEarlierRun reports whether a task is of a run for an earlier time, or of a finished retry of a scheduled task.
func (o origin) mayBeOfEarlierRun(name string, t *api.Task) bool {
	if o.batch == nil || o.batch.Name != name {
		return false
	}
	isRetry := o.batch.RetryOf != "" && o.batch.Counts.Items == 1
	return !o.batch.CatchUpAt.IsZero() || isRetry && t.State == api.StateFinished
}

// taskOfName returns the task that a name stands for. That is t, unless it is the name of a schedule.
func taskOfName(ctx context.Context, client *api.Client, name string, t *api.Task, from origin) (string, error) {
	switch {
	case api.CheckName(name) != nil:
		return t.ID, nil
	case from.mayBeOfEarlierRun(name, t):
		return taskOfNewestRun(ctx, client, name)
	case from.isRunOf(name) && !t.Finished():
		return t.ID, nil
	}
	s, err := client.Schedule(ctx, api.ScheduleRef{Name: name})
	if err != nil && !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		return t.ID, fmt.Errorf("look for a schedule with the name %s: %w", name, err)
	}
	if err == nil && s.Spec.Labels[api.NameLabel] == name {
		hasStarted := func(r api.ScheduleRun) bool { return r.Batch != "" && r.Batch == t.Batch }
		if !from.isRunOf(name) && !slices.ContainsFunc(s.Runs, hasStarted) {
			return taskOfNewestRun(ctx, client, name)
		}
		if len(s.Runs) > 0 {
			return t.ID, refuseOlder(t, name, s.Runs[0])
		}
	}
	if t.Batch == "" {
		return t.ID, nil
	}
	run, err := client.Batch(ctx, name, 0) // its schedule may have missed a run before it was removed
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		return t.ID, nil
	}
	if err != nil {
		return t.ID, fmt.Errorf("look for batch %s: %w", name, err)
	}
	return t.ID, refuseOutdated(run, t.ID)
}

// areScheduledRuns reports whether each of the tasks is a whole run of the schedule of a name.
func areScheduledRuns(ctx context.Context, client *api.Client, name string, tasks []api.Task) (bool, error) {
	for _, t := range tasks {
		from, err := originOf(ctx, client, &t)
		if err != nil || !from.isRunOf(name) || from.first.Counts.Items != 1 {
			return false, err
		}
	}
	return true, nil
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
