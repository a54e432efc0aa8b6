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
	Behind() bool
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

	due dueCache
}

// timesOf returns the due times of a schedule. It fails if this node lacks a time zone that another node has accepted.
func timesOf(s *state.Schedule) (*crontab.Times, error) {
	return crontab.ParseIn(s.Input.Timing.Cron, s.Input.Timing.TimeZone)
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
		stopped = x.whyKeyCannotRun(s, sn.Key(key))
	}
	return who, stopped
}

// whyKeyCannotRun says what has become of a schedule's key, and what to do. k is nil if the state has no such key.
func (x *Service) whyKeyCannotRun(s *state.Schedule, k *access.Key) string {
	remedy := "you can store the schedule again with another key"
	if _, ofTeam := access.TeamOf(s.Owner); ofTeam {
		remedy = fmt.Sprintf("another key of the team can take over with `ecsctl schedules adopt %s`", s.Name)
	}
	cause := "may no longer run tasks"
	switch {
	case k == nil: // it was in a file of users, or its record has been deleted
		cause = "was revoked or removed"
	case !k.Counts():
		cause = "was revoked at " + k.RevokedAt.UTC().Format(dueLayout)
	case k.ExpiredAt(x.Now()):
		cause = "expired at " + k.ExpiresAt.UTC().Format(dueLayout)
		remedy += ", or an admin can extend the key"
	case k.Owner() != s.Owner:
		cause = "no longer belongs to " + s.Owner
	}
	return fmt.Sprintf("the schedule's key %s %s; %s", s.Input.Template.Submitter(), cause, remedy)
}

// RefuseResume returns a *task.Error if the schedule could not start a run now.
func (x *Service) RefuseResume(ctx context.Context, s *state.Schedule) error {
	_, _, err := x.admit(ctx, s, x.Now(), "")
	if _, refused := errors.AsType[*task.Error](err); refused {
		return &task.Error{Code: task.CodeStale, Message: "the schedule " + s.Name + " cannot run: " + reasonOf(err)}
	}
	return err
}

// NoteLateRuns completes the timing of a new input with the due times that the schedule has yet to settle.
func (x *Service) NoteLateRuns(owner string, next *state.Timing) {
	sn, now := x.State.Snapshot(), x.Now()
	s := sn.Schedules().Find(owner, next.Name)
	if s == nil || s.Input.Timing.SameTimes(next) || sn.LogVersion() < state.LogVersionCatchUps {
		return
	}
	if u := x.upcomingOf(s, now); u.times != nil && !u.first.After(now) {
		next.LateFirst, next.LateLast = u.first, u.times.Latest(u.first, now)
	}
}
