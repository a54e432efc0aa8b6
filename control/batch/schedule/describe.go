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
// that name, and may be nil. A run that was still working at the due time counts as current.
func (x *Service) WhyOutdated(sn *state.Snapshot, owner, name string, newest *state.Batch) string {
	s, now := sn.Schedules().Find(owner, name), x.Now()
	if s == nil || newest != nil && !newest.Finished() {
		return ""
	}
	times, err := timesOf(s)
	if err != nil {
		return ""
	}
	lacks := func(due time.Time) bool { return newest == nil || newest.FinishedAt.Before(due) }
	const text = "the schedule %s has not started the run that was due at %s"
	if due := times.Next(s.Position(now)); !due.After(now) && lacks(due) {
		return fmt.Sprintf(text+" yet", name, due.Format(time.RFC3339))
	}
	if len(s.Runs) == 0 {
		return ""
	}
	if r := s.Runs[0]; r.Batch == "" && lacks(r.Last()) && (newest == nil || newest.Template.Seq < r.Seq) {
		return fmt.Sprintf(text+", because %s", name, times.In(r.Last()).Format(time.RFC3339), r.Reason)
	}
	return ""
}
