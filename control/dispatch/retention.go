package dispatch

import (
	"time"

	"ecs/control/state"
	"ecs/internal/crontab"
	"ecs/internal/task"
)

// outputRetention returns for how long an agent has to keep the output of a task that ends at a given time, unless it is
// told to delete it. The run of a schedule is needed until the next one has finished. Its output still gets a limit
// close to that, because an agent may miss the order to delete it.
func outputRetention(sn *state.Snapshot, t *task.Task, end time.Time) time.Duration {
	b := sn.Batch(t.Batch)
	if b == nil {
		return task.MaxRetention
	}
	s := sn.Schedules().Find(t.Owner, b.Name)
	if s == nil {
		return task.MaxRetention
	}
	times, err := crontab.ParseIn(s.Input.Timing.Cron, s.Input.Timing.TimeZone)
	if err != nil {
		return task.MaxRetention
	}
	return min(times.Next(end).Sub(end)+task.MaxRetention, task.MaxRunRetention)
}
