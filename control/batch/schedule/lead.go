package schedule

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/internal/crontab"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// lookEvery is the longest pause between two looks at the schedules. A longer timer would miss a jump of the clock.
	lookEvery = time.Second
	// settledAtOnce is how many commands of one owner may wait for the log.
	settledAtOnce = 16
)

// Why the leader skips due times.
const (
	reasonMissed    = "the next run was due before this one could start: the cluster was down, its clock jumped, or too many batches were unfinished"
	reasonUncertain = "the cluster was restored or recovered, and cannot know whether the run had started before that"
)

// Lead starts the runs that are due, until ctx ends or the log fails.
func (x *Service) Lead(ctx context.Context) error {
	// If admission had to wait for this instead, a failure would be recorded as the refusal of a run.
	if err := x.Admission.AwaitPolicy(ctx); err != nil {
		return err
	}
	owners, ctx := errgroup.WithContext(ctx)
	var served sync.Map
	owners.Go(func() error {
		for {
			for owner := range x.State.Snapshot().Schedules().Owners() {
				if _, known := served.LoadOrStore(owner, true); !known {
					owners.Go(func() error {
						defer served.Delete(owner)
						return (&starter{Service: x, owner: owner}).run(ctx)
					})
				}
			}
			if err := wait.Sleep(ctx, lookEvery); err != nil {
				return err
			}
		}
	})
	return owners.Wait()
}

// starter starts the runs of one owner.
type starter struct {
	*Service
	owner string
	known map[*state.Schedule]*upcoming // from the last look, because computing due times is slower than looking them up
}

// upcoming has the first two due times of a schedule after position.
type upcoming struct {
	*state.Schedule
	times                   *crontab.Times // nil if this node cannot compute them
	position, first, second time.Time
}

// run returns nil when the owner has no schedule any more.
func (st *starter) run(ctx context.Context) error {
	for {
		sn, now := st.State.Snapshot(), st.Now()
		due, next := st.look(sn, now)
		if len(st.known) == 0 {
			return nil
		}
		if err := st.settleAll(ctx, sn, due, now); err != nil {
			return err
		}
		if err := wait.Sleep(ctx, min(lookEvery, next.Sub(st.Now()))); err != nil {
			return err
		}
	}
}

// look returns the schedules that need a command, and when to look again. The schedule that has not started a run for
// the longest time comes first, so that frequent ones cannot starve it.
func (st *starter) look(sn *state.Snapshot, now time.Time) (due []*upcoming, next time.Time) {
	known, next := make(map[*state.Schedule]*upcoming, len(st.known)), now.Add(lookEvery)
	for s := range sn.Schedules().From(st.owner, "") {
		if s.Owner != st.owner {
			break
		}
		u := st.known[s]
		if u == nil || !u.position.Equal(s.Position(now)) {
			u = st.upcomingOf(s, now)
		}
		switch known[s] = u; {
		case u.times == nil:
		case s.Uncertain || !u.first.After(now) || mustRewind(sn, s, now):
			due = append(due, u)
		case u.first.Before(next):
			next = u.first
		}
	}
	st.known = known
	slices.SortStableFunc(due, func(a, b *upcoming) int { return cmp.Compare(a.StartedSeq, b.StartedSeq) })
	return due, next
}

func mustRewind(sn *state.Snapshot, s *state.Schedule, now time.Time) bool {
	return sn.LogVersion() >= state.LogVersionCatchUps && s.StoredAhead(now)
}

func (x *Service) upcomingOf(s *state.Schedule, now time.Time) *upcoming {
	times, err := timesOf(s)
	u := &upcoming{Schedule: s, times: times, position: s.Position(now)}
	if err != nil {
		x.Log.Error("a schedule cannot run while this node leads: update the node's package tzdata", "schedule", s.Name, "owner", s.Owner, "err", err)
		return u
	}
	u.first = times.Next(u.position)
	u.second = times.Next(u.first)
	return u
}

// settleAll proposes one command for each schedule, except for those whose run has to wait for room.
func (st *starter) settleAll(ctx context.Context, sn *state.Snapshot, due []*upcoming, now time.Time) error {
	if len(due) == 0 {
		return nil
	}
	room := roomOf(sn, st.owner)
	proposals, ctx := errgroup.WithContext(ctx)
	proposals.SetLimit(settledAtOnce)
	for _, u := range due {
		cmd := u.command(now)
		if mustRewind(sn, u.Schedule, now) {
			cmd.RewindTo = now
			proposals.Go(func() error { return st.propose(ctx, cmd) })
			continue
		}
		_, stopped := st.runsAs(sn, u.Schedule)
		cmd.Run.Reason = cmp.Or(stopped, room.whySkip(u.Schedule), cmd.Run.Reason)
		if cmd.Run.Reason == "" && !room.take(u.Input) {
			continue
		}
		proposals.Go(func() (err error) {
			if cmd.Run.Reason == "" {
				if cmd.Template, cmd.Quota, err = st.admit(ctx, u.Schedule, cmd.Run.DueAt, ""); err != nil {
					cmd.Run.Reason, cmd.Run.Refused = reasonOf(err), true
				}
			}
			return st.propose(ctx, cmd)
		})
	}
	return proposals.Wait()
}

// command returns the next command for a schedule, as far as the clock decides it. Its run has no Reason if it may start.
func (u *upcoming) command(now time.Time) state.SettleRun {
	cmd := state.SettleRun{Owner: u.Owner, Name: u.Name, Revision: u.Revision}
	if u.Uncertain {
		cmd.Run.Reason = reasonUncertain
	}
	if u.first.After(now) {
		return cmd
	}
	if cmd.Run.DueAt = u.first; u.second.After(now) {
		return cmd
	}
	last := u.times.Latest(u.second, now)
	if !u.Uncertain { // the newest due time is left for the next look
		cmd.OvertakenBy, cmd.Run.Reason = last, reasonMissed
		last = u.times.Latest(u.first, last.Add(-time.Second))
	}
	if last.After(u.first) {
		cmd.Run.Until = last
	}
	return cmd
}

// propose commits a command. If the state refuses it, the schedule has changed, and the next look decides again.
func (st *starter) propose(ctx context.Context, cmd state.SettleRun) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, err := st.State.Propose(ctx, cmd, "run schedule "+cmd.Name)
	if t := cmd.Template; err == nil && t != nil && st.State.Snapshot().Batch(t.ID) != nil {
		st.Audit.Note(ctx, "scheduled run started", slog.String("schedule", cmd.Name), slog.String("owner", t.Owner), slog.String("key", t.Submitter()),
			slog.String("batch", string(t.ID)), slog.String("image", t.Spec.Image), slog.Time("due_at", cmd.Run.DueAt))
	}
	return err
}

// reasonOf returns the text of a refusal for the record of a run, without JSON pointers, because nobody has sent a request.
func reasonOf(err error) string {
	refusal, ok := errors.AsType[*task.Error](err)
	if !ok || len(refusal.Faults) == 0 {
		return err.Error()
	}
	f := refusal.Faults[0]
	return "the task's field " + strings.ReplaceAll(strings.TrimPrefix(f.Pointer, "/"), "/", ".") + " was refused: " + f.Detail
}
