package schedule

import (
	"fmt"
	"iter"
	"time"

	"ecs/control/state"
	"ecs/internal/crontab"
	"ecs/proto/api"
)

const (
	// overdueAfter is how long a run may take to start.
	overdueAfter = time.Minute
	// dueLayout names the zone, because a cause is read beside those of other schedules.
	dueLayout = "2006-01-02 15:04 MST"
)

// statusOf decides whether a schedule needs attention. The Reason is empty if all is well. A pause hides all other
// reasons, because it is how people say that they know.
func (x *Service) statusOf(sn *state.Snapshot, s *state.Schedule) api.ScheduleAttention {
	if s.Paused {
		return api.ScheduleAttention{Reason: api.SchedulePaused, Cause: "it skips its runs until it is resumed"}
	}
	if _, stopped := x.runsAs(sn, s); stopped != "" {
		return api.ScheduleAttention{Reason: api.ScheduleStopped, Cause: stopped}
	}
	now := x.Now()
	times, due, err := x.due.next(sn, s, now)
	if err != nil {
		return api.ScheduleAttention{Reason: api.ScheduleStopped, Cause: err.Error()}
	}
	if now.Sub(due) > overdueAfter {
		return api.ScheduleAttention{Reason: api.ScheduleOverdue, Cause: runOf(times, due) + " has not started yet"}
	}
	return statusOfRuns(times, s.Runs)
}

// statusOfRuns judges the newest run that has an outcome. A failure counts until a later run has finished, so that the
// alert about a schedule that always fails does not end with each start.
func statusOfRuns(times *crontab.Times, runs []state.Run) api.ScheduleAttention {
	running := false
	for _, r := range runs {
		switch {
		case r.Ends != nil:
			if r.Ends.Failed+r.Ends.Cancelled == 0 || r.Fixed {
				return api.ScheduleAttention{}
			}
			cause := "in " + runOf(times, r.DueAt) + ", " + failuresOf(r)
			return api.ScheduleAttention{Reason: api.ScheduleFailed, Cause: cause, Batch: string(r.Batch)}
		case r.Batch != "":
			running = true
		case running || r.Reason == state.ReasonPaused:
		case r.Refused:
			cause := runOf(times, r.Last()) + " was refused: " + r.Reason
			return api.ScheduleAttention{Reason: api.ScheduleFailed, Cause: cause}
		default:
			cause := runOf(times, r.Last()) + " was skipped, because " + r.Reason
			return api.ScheduleAttention{Reason: api.ScheduleOverdue, Cause: cause}
		}
	}
	return api.ScheduleAttention{}
}

// failuresOf counts the items of a finished run that have not succeeded.
func failuresOf(r state.Run) string {
	failed, cancelled := r.Ends.Failed, r.Ends.Cancelled
	all := r.Ends.Succeeded + failed + cancelled
	switch {
	case all == 1 && failed == 1:
		return "the only item failed"
	case all == 1:
		return "the only item was cancelled"
	case failed == 0:
		return fmt.Sprintf("%d of %d items were cancelled", cancelled, all)
	case cancelled == 0:
		return fmt.Sprintf("%d of %d items failed", failed, all)
	}
	return fmt.Sprintf("%d of %d items failed (and %d cancelled)", failed, all, cancelled)
}

func runOf(times *crontab.Times, due time.Time) string {
	return "the run of " + times.In(due).Format(dueLayout)
}

// Notices iterates over the schedules that need attention or are paused, of the owners for whom include returns true.
func (x *Service) Notices(sn *state.Snapshot, include func(owner string) bool) iter.Seq[api.ScheduleNotice] {
	return func(yield func(api.ScheduleNotice) bool) {
		for s := range sn.Schedules().All() {
			if !include(s.Owner) {
				continue
			}
			n := api.ScheduleNotice{Name: s.Name, Owner: s.Owner, ScheduleAttention: x.statusOf(sn, s)}
			if n.Reason != "" && !yield(n) {
				return
			}
		}
	}
}

// Measure reports how many schedules need attention or are paused; see telemetry.Source.
func (x *Service) Measure(set func(name string, value float64, labels ...string)) {
	if x.Keys.Behind() { // no key is valid yet, so all schedules would look stopped
		return
	}
	counts := map[string]float64{api.ScheduleFailed: 0, api.ScheduleStopped: 0, api.ScheduleOverdue: 0, api.SchedulePaused: 0}
	for n := range x.Notices(x.State.Snapshot(), func(string) bool { return true }) {
		counts[n.Reason]++
	}
	set("ecs_schedules_paused", counts[api.SchedulePaused])
	delete(counts, api.SchedulePaused)
	for reason, n := range counts {
		set("ecs_schedules_needing_attention", n, reason)
	}
}
