// Package schedule starts the runs of schedules.
//
// A schedule is a stored batch, and each run is a copy of it that passes admission like a retry. A run therefore gets the
// image, the stored secrets and the quotas of its own time. A scheduled task is a batch with one item.
//
// Only the leader decides that a time is due. It proposes state.SettleRun, which starts the batch and advances the schedule
// in one step. Of several due times that have passed, only the newest starts, and the others are recorded as skipped.
// Each owner's schedules have a goroutine of their own, so that one owner's thousands of runs do not queue before another's.
package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"ecs/control/batch"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/crontab"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// Keys finds API keys; see auth.Authenticator.
type Keys interface {
	Holder(key string) (who access.Principal, stamp string, ok bool)
}

// Service has the work of a control node for schedules. The leader runs Lead. The other methods work on every node,
// and may be called concurrently.
type Service struct {
	State     batch.Log
	Admission *intake.Admission
	Keys      Keys
	Now       func() time.Time
	Log       *slog.Logger
	Audit     *telemetry.Audit
}

// timesOf returns the due times of a schedule. It fails if this node lacks a time zone that another node has accepted.
func timesOf(s *state.Schedule) (*crontab.Times, error) {
	zone, err := crontab.Zone(s.Input.Timing.TimeZone)
	if err != nil {
		return nil, err
	}
	return crontab.Parse(s.Input.Timing.Cron, zone)
}

// RefuseNew returns a *task.Error if a schedule that the caller stored could never run.
func (x *Service) RefuseNew(caller access.Principal) error {
	if x.State.Snapshot().CopyOf() != "" {
		return &task.Error{Code: task.CodeForbidden, Message: state.ReasonCopy}
	}
	if _, _, ok := x.Keys.Holder(caller.Key); !ok {
		return &task.Error{Code: task.CodeForbidden, Message: "a schedule runs with the API key that has stored it, so send this request with a key"}
	}
	return nil
}

// runsAs returns the key for which a schedule runs, or why the schedule cannot start any run.
func (x *Service) runsAs(sn *state.Snapshot, s *state.Schedule) (who access.Principal, stopped string) {
	key := s.Input.Template.Submitter()
	who, _, ok := x.Keys.Holder(key)
	switch {
	case sn.CopyOf() != "":
		stopped = state.ReasonCopy
	case !ok || who.Owner != s.Owner || !who.Role.May(access.Run):
		remedy := "you can store the schedule again with another key"
		if _, ofTeam := access.TeamOf(s.Owner); ofTeam {
			remedy = fmt.Sprintf("another key of the team can take over with `ecsctl schedules adopt %s`", s.Name)
		}
		stopped = fmt.Sprintf("the schedule's key %s was revoked, has expired or may no longer run tasks; %s, "+
			"or an admin can extend an expired key", key, remedy)
	}
	return who, stopped
}

// SkipLateRun must precede the replacement of a schedule. New times count only from the replacement on, so a run that is
// late under the old ones would otherwise vanish without a record.
func (x *Service) SkipLateRun(ctx context.Context, owner string, next *state.Timing) error {
	s, now := x.State.Snapshot().Schedules().Find(owner, next.Name), x.Now()
	if s == nil || s.Input.Timing.SameTimes(next) {
		return nil
	}
	u := x.upcomingOf(s, now)
	if u.times == nil || u.first.After(now) {
		return nil
	}
	cmd := u.command(now)
	cmd.Run.Reason = cmp.Or(cmd.Run.Reason, "the schedule got other times before the run could start")
	if err := x.State.Change(ctx, cmd, "skip a run of schedule "+s.Name); err != nil {
		return err
	}
	return x.SkipLateRun(ctx, owner, next) // of several due times, the newest needs a command of its own
}

// Start starts an additional run of a schedule, and returns its batch. key is the idempotency key, and may be empty. Errors
// that a caller can act on are *task.Error.
func (x *Service) Start(ctx context.Context, s *state.Schedule, key string) (*state.Batch, error) {
	sn := x.State.Snapshot()
	b := sn.BatchByKey(s.Owner, key)
	if b == nil {
		who, stopped := x.runsAs(sn, s)
		if stopped != "" {
			return nil, &task.Error{Code: task.CodeForbidden, Message: stopped}
		}
		t, quota, err := x.Admission.AdmitRun(ctx, s.Input, who, key)
		if err != nil {
			return nil, err
		}
		cmd := state.SettleRun{Owner: s.Owner, Name: s.Name, Revision: s.Revision, Run: state.Run{DueAt: x.Now(), Manual: true}, Template: t, Quota: quota}
		if err := x.State.Change(ctx, cmd, "start schedule "+s.Name); err != nil {
			return nil, err
		}
		if b = x.State.Snapshot().Batch(t.ID); b == nil {
			b = x.State.Snapshot().BatchByKey(s.Owner, key)
		}
	}
	switch {
	case b == nil:
		return nil, errors.New("the run has started, but its batch is already deleted")
	case b.Name != s.Name || b.InputOf == "":
		return nil, b.KeyConflict()
	}
	return b, nil
}
