package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/control/state"
	"ecs/internal/crontab"
	"ecs/internal/task"
)

// timeVariable tells the programs of a run which time it is for.
const timeVariable = "ECS_SCHEDULED_AT"

// admit returns the template and the quota of a run for a time. key is the idempotency key, and may be empty.
// The time is in the template, so that retries keep it and agents of every release pass it on.
func (x *Service) admit(ctx context.Context, s *state.Schedule, at time.Time, key string) (*task.Task, int, error) {
	who, stopped := x.runsAs(x.State.Snapshot(), s)
	times, err := timesOf(s)
	if err != nil {
		stopped = err.Error()
	}
	if stopped != "" {
		return nil, 0, &task.Error{Code: task.CodeForbidden, Message: stopped}
	}
	if err := x.Admission.Batches.RefuseRun(s.Input); err != nil {
		return nil, 0, err
	}
	t, quota, err := x.Admission.AdmitRun(ctx, s.Input, who, key)
	if err == nil && !setsTime(s) {
		t.Spec.Env = append(slices.Clone(t.Spec.Env), timeVariable+"="+times.In(at).Format(time.RFC3339))
	}
	return t, quota, err
}

// setsTime reports whether the schedule's task has its own timeVariable, which wins as with the other ECS_ variables.
func setsTime(s *state.Schedule) bool {
	spec := &s.Input.Template.Spec
	return task.SetsVariable(spec.Env, timeVariable) || slices.Contains(spec.SecretEnvNames, timeVariable) ||
		slices.ContainsFunc(spec.StoredSecrets, func(u task.SecretUse) bool { return u.Variable == timeVariable })
}

// Start starts an additional run of a schedule, and returns its batch. at is zero, or a result of ParseTime. key is the
// idempotency key, and may be empty. Errors that a caller can act on are *task.Error.
func (x *Service) Start(ctx context.Context, s *state.Schedule, at time.Time, key string) (*state.Batch, error) {
	b := x.State.Snapshot().BatchByKey(s.Owner, key)
	if b == nil {
		cmd := state.SettleRun{Owner: s.Owner, Name: s.Name, Revision: s.Revision, CatchUp: !at.IsZero(),
			Run: state.Run{DueAt: cmp.Or(at, x.Now()), Manual: true}}
		if cmd.CatchUp && x.State.Snapshot().LogVersion() < state.LogVersionCatchUps {
			return nil, state.ErrLogVersionPending("a run for an earlier time")
		}
		var err error
		if cmd.Template, cmd.Quota, err = x.admit(ctx, s, cmd.Run.DueAt, key); err != nil {
			return nil, err
		}
		if err := x.State.Change(ctx, cmd, "start schedule "+s.Name); err != nil {
			return nil, err
		}
		if b = x.State.Snapshot().Batch(cmd.Template.ID); b == nil {
			b = x.State.Snapshot().BatchByKey(s.Owner, key)
		}
	}
	switch {
	case b == nil:
		return nil, errors.New("the run has started, but its batch is already deleted")
	case b.Name != s.Name || b.InputOf == "" || !b.CatchUpAt.Equal(at):
		return nil, b.KeyConflict()
	}
	return b, nil
}

// ParseTime returns the time for which somebody wants to start a run. The error is for people.
func (x *Service) ParseTime(s *state.Schedule, text string) (time.Time, error) {
	times, err := timesOf(s)
	if err != nil {
		return time.Time{}, err
	}
	found, err := meanings(times, text)
	switch zone := s.Input.Timing.TimeZone; {
	case err != nil:
	case setsTime(s):
		err = fmt.Errorf("the schedule sets %s itself, so store it without that variable first", timeVariable)
	case len(found) == 0:
		err = fmt.Errorf("the clocks of %s skipped %s, so give another time or only the date", zone, text)
	case len(found) > 1:
		err = fmt.Errorf("%s is ambiguous, so give a whole time such as %s or %s",
			text, found[0].Format(time.RFC3339), found[1].Format(time.RFC3339))
	case found[0].After(x.Now()):
		err = fmt.Errorf("%s is in the future, so leave it out to start a run for now", found[0].Format(time.RFC3339))
	case found[0].Unix() <= 0:
		err = fmt.Errorf("%s is too early, so give a time since 1970-01-02", text)
	default:
		return found[0].Truncate(time.Second), nil
	}
	return time.Time{}, err
}

// meanings returns the times that a text can stand for. A date stands for the due times of that day.
func meanings(times *crontab.Times, text string) (found []time.Time, _ error) {
	const day = 24 * time.Hour
	if date, err := time.Parse(time.DateOnly, text); err == nil {
		for at := times.Next(date.Add(-day)); at.Before(date.Add(2 * day)); at = times.Next(at) {
			if at.Format(time.DateOnly) == text {
				found = append(found, at)
			}
		}
		if len(found) == 0 {
			return nil, fmt.Errorf("the schedule is not due on %s, so add a time of day, as in %[1]sT03:00", text)
		}
		return found, nil
	}
	// ecsctl prints times with spaces before the hour and before the offset.
	joined := strings.NewReplacer(" +", "+", " -", "-", " ", "T").Replace(strings.ToUpper(text))
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
		if at, err := time.Parse(layout+"Z07:00", joined); err == nil {
			return []time.Time{times.In(at)}, nil
		}
		reading, err := time.Parse(layout, joined)
		if err != nil {
			continue
		}
		for _, near := range []time.Time{reading.Add(-day), reading.Add(day)} { // the offset may change on that day
			_, offset := times.In(near).Zone()
			at := times.In(reading.Add(-time.Duration(offset) * time.Second))
			if at.Format(layout) == reading.Format(layout) {
				found = append(found, at)
			}
		}
		return slices.CompactFunc(found, time.Time.Equal), nil
	}
	return nil, fmt.Errorf("%.80q is not a time, so write 2027-01-31, 2027-01-31T03:00 or 2027-01-31T03:00:00+01:00", text)
}
