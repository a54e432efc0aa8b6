package schedule

import (
	"cmp"
	"fmt"
	"time"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/proto/api"
)

// Describe returns a schedule as the API shows it, with at most the given numbers of next times and last runs.
func (x *Service) Describe(sn *state.Snapshot, s *state.Schedule, next, runs int) api.Schedule {
	v := codec.RenderSchedule(s.Input)
	v.KeyName = codec.KeyName(sn, cmp.Or(v.SubmittedBy, v.Owner))
	_, v.StoppedBecause = x.runsAs(sn, s)
	if key := sn.Key(s.Input.Template.Submitter()); key != nil && key.Counts() {
		v.KeyExpiresAt = key.ExpiresAt
	}
	times, err := timesOf(s)
	if v.Paused = s.Paused; err != nil {
		v.StoppedBecause = err.Error()
	}
	if status := x.statusOf(sn, s); status.Reason != "" && !s.Paused {
		v.Attention = &status
	}
	for at := s.Position(x.Now()); len(v.Next) < next && !v.Paused && v.StoppedBecause == ""; {
		at = times.Next(at)
		v.Next = append(v.Next, at)
	}
	for _, r := range s.Runs[:min(runs, len(s.Runs))] {
		run := codec.RenderRun(r, sn.Batch(r.Batch))
		if err == nil {
			run.DueAt, run.Until = times.In(run.DueAt), times.In(run.Until)
		}
		v.Runs = append(v.Runs, run)
	}
	return v
}

// WhyOutdated says why a name lacks the run that its schedule was to start last, or returns "". newest is the newest run of
// that name, and may be nil.
func (x *Service) WhyOutdated(sn *state.Snapshot, owner, name string, newest *state.Batch) string {
	due, why := x.lacking(sn.Schedules().Find(owner, name), newest)
	if why == "" && newest != nil && predates(newest, newest.MissedAt) {
		due, why = newest.MissedAt.UTC(), ", and was then removed"
	}
	if why == "" {
		return ""
	}
	return fmt.Sprintf("the schedule %s has not started the run that was due at %s%s", name, due.Format(time.RFC3339), why)
}

// MissedAt returns state.ChangeSchedule.MissedAt for the removal of a schedule.
func (x *Service) MissedAt(sn *state.Snapshot, s *state.Schedule) (due time.Time) {
	if sn.LogVersion() >= state.LogVersionCatchUps {
		due, _ = x.lacking(s, nil)
	}
	return due
}

// lacking returns the last due time of a schedule if that has not started and newest does not stand for it, and the end
// of a sentence that says why. s and newest may be nil.
func (x *Service) lacking(s *state.Schedule, newest *state.Batch) (due time.Time, why string) {
	if s == nil {
		return time.Time{}, ""
	}
	times, err := timesOf(s)
	if err != nil {
		return time.Time{}, ""
	}
	now := x.Now()
	if first := times.Next(s.Position(now)); !first.After(now) {
		if due := times.Latest(first, now); predates(newest, due) {
			return due, " yet"
		}
	}
	if len(s.Runs) == 0 {
		return time.Time{}, ""
	}
	r := s.Runs[0]
	// The order of the log decides too, because the clock may have been ahead at the due time.
	startedSince := newest != nil && newest.CatchUpAt.IsZero() && newest.Template.Seq >= r.Seq
	if r.Batch == "" && predates(newest, r.Last()) && !startedSince {
		return times.In(r.Last()), ", because " + r.Reason
	}
	return time.Time{}, ""
}

// predates reports whether a run, which may be nil, is too old to stand for a due time. A run that was still working at
// that time stands for it, unless it is for an earlier time.
func predates(b *state.Batch, due time.Time) bool {
	switch {
	case b == nil:
		return true
	case !b.CatchUpAt.IsZero():
		return b.CatchUpAt.Before(due)
	}
	return b.Finished() && b.FinishedAt.Before(due)
}
