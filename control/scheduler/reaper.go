package scheduler

import (
	"context"
	"slices"
	"time"

	"ecs/control/limit/room"
	"ecs/control/place"
	"ecs/control/place/failedstart"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// maxReaped limits the tasks of one command.
	maxReaped = 500
	// minReapInterval is the minimum time between two checks while tasks change. A new
	// deadline that is earlier than all others may be noticed this much late.
	minReapInterval = 250 * time.Millisecond
	// maxReapInterval is the maximum time between two checks.
	maxReapInterval = 10 * time.Second
	// outageGap is the time between two checks above which the leader must have stood still, as on a suspended laptop.
	outageGap = 6 * maxReapInterval
	// latePauseWithin is how long the pause of a sandbox that is overdue after an outage may take, besides its lease.
	latePauseWithin = 5 * time.Minute
)

// Reap acts on the deadlines of tasks until ctx ends: it ends tasks at their queue
// or total limit, puts tasks back into the queue after their backoff, and removes
// finished tasks whose retention has ended or that package room finds surplus.
func (s *Scheduler) Reap(ctx context.Context, maxFinished int) error {
	var pauses []backoff
	var listed time.Time // when pauses was last completed
	var working uptime
	var machines place.MachineWaits
	s.failures.Restore(s.state.Snapshot().Unfinished(), time.Now())
	for {
		sn := s.state.Snapshot()
		changed := sn.Watch()
		if now := time.Now(); now.Sub(listed) >= maxReapInterval {
			pauses, listed = backingOff(sn, now, pauses), now
			if err := s.expireSetAside(ctx, sn, now); err != nil {
				return err
			}
		}
		now := time.Now()
		machines.Observe(sn, now)
		next, err := s.due(ctx, sn, &machines, now, working.since(now))
		if err != nil {
			return err
		}
		left, rest, err := s.resumeWaited(ctx, sn, pauses)
		if err != nil {
			return err
		}
		next, pauses = min(next, left, max(minReapInterval, maxReapInterval-time.Since(listed))), rest
		surplus := room.SurplusTasks(s.state.Snapshot(), maxFinished, time.Now(), maxReaped)
		if len(surplus) > 0 {
			forget := state.Forget{Tasks: surplus, Early: true}
			if _, err := s.state.Propose(ctx, forget, "remove the oldest results that were read"); err != nil {
				return err
			}
		}
		if len(surplus) == maxReaped || next == 0 {
			continue // one command in each interval might not keep up with the tasks that finish
		}
		select {
		case <-time.After(next):
		case <-changed:
			_ = wait.Sleep(ctx, minReapInterval) // ctx is checked below
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// uptime tracks how long this leader has checked deadlines without a gap. It uses the wall clock, as deadlines do.
type uptime struct{ began, lastCheck time.Time }

// since records a check, and returns the time of the first check after the last gap.
func (u *uptime) since(now time.Time) time.Time {
	now = now.Round(0) // drops the monotonic reading, which stands still during a suspend
	if now.Sub(u.lastCheck) > outageGap || now.Before(u.began) {
		u.began = now
	}
	u.lastCheck = now
	return u.began
}

// due acts on every task whose deadline has passed, and returns the time until the next
// deadline. Deadlines before upSince have passed during an outage.
func (s *Scheduler) due(ctx context.Context, sn *state.Snapshot, machines *place.MachineWaits,
	now, upSince time.Time) (time.Duration, error) {
	next := maxReapInterval
	var expired, held, late, old, again []task.ID
	outages := failedstart.View{Memory: s.failures, Snapshot: sn, Now: now}
	for at, t := range sn.Deadlines() {
		if left := at.Sub(now); left > 0 {
			next = min(next, left)
			break
		}
		if len(expired)+len(held)+len(late)+len(old)+len(again) == maxReaped {
			next = 0 // continue at once in the next round
			break
		}
		switch {
		case t.State == task.Finished:
			old = append(old, t.ID)
		case t.PausesAtDeadline(): // package pause acts on it
		case t.PauseWanted && t.Overdue(upSince) && now.Sub(upSince) < t.Spec.Lease+latePauseWithin:
			// The deadline has passed during an outage. Package pause saves the sandbox if its agent returns.
		case s.awaitsClaim(sn, t, now):
		case t.Recovery == task.RecoverySought && t.RunsOnce():
			held = append(held, t.ID)
		case t.Overdue(now), t.Paused != nil:
			late = append(late, t.ID)
		case t.BackingOff:
			if sn.QueueHasSpace(t.Owner, len(again)) { // otherwise it continues to back off
				again = append(again, t.ID)
			}
		case t.State == task.Pending && s.heldBack(sn, t):
			held = append(held, t.ID)
		case t.State == task.Pending && now.Before(machines.Deadline(t)):
			next = min(next, untilNextLimit(t, machines.Deadline(t), now))
		case t.State == task.Pending && !outages.SuspendsQueueTimeout(t):
			expired = append(expired, t.ID)
		}
	}
	var err error
	propose := func(tasks int, cmd state.Command, what string) {
		if tasks > 0 && err == nil {
			_, err = s.state.Propose(ctx, cmd, what)
		}
	}
	propose(len(held), state.Expire{Tasks: held, Held: true}, "expire tasks that are held back after a recovery")
	propose(len(expired), state.Expire{Tasks: expired}, "expire waiting tasks")
	propose(len(again), state.Resume{Tasks: again}, "retry tasks after their backoff")
	propose(len(old), state.Forget{Tasks: old}, "remove finished tasks")
	for _, id := range late {
		stop := state.Stop{Task: id, Outcome: task.DeadlineExceeded, Missed: missedLimit(sn.Task(id), upSince)}
		propose(1, stop, "end a task at its deadline")
	}
	return next, err
}

// untilNextLimit returns when to look again at a task whose queue timeout has been extended to a time. The index of
// deadlines has neither that time nor the task's total limit.
func untilNextLimit(t *task.Task, extended, now time.Time) time.Duration {
	left := extended.Sub(now)
	if total := t.Deadline(); !total.IsZero() {
		left = min(left, total.Sub(now))
	}
	return max(left, minReapInterval)
}

// missedLimit reports whether a saved sandbox has reached its time limit before upSince, and nothing has made up for
// that yet.
func missedLimit(t *task.Task, upSince time.Time) bool {
	if t.Paused != nil {
		return t.Expires().Before(upSince)
	}
	return t.Saved != nil && !t.PauseWanted && t.Overdue(upSince)
}

// expireSetAside lets nodes return for which no task has come as a trial.
func (s *Scheduler) expireSetAside(ctx context.Context, sn *state.Snapshot, now time.Time) error {
	for n := range sn.Nodes() {
		if slices.ContainsFunc(n.SetAside, func(aside task.SetAside) bool { return now.After(aside.Expires()) }) {
			if _, err := s.state.Propose(ctx, state.SetNode{Node: n.ID, ExpireSetAside: true}, "let node "+n.Name+" return"); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitsClaim reports whether a time limit would end a sandbox that an agent may still claim after a recovery.
// Its record may be out of date, and the limit with it.
func (s *Scheduler) awaitsClaim(sn *state.Snapshot, t *task.Task, now time.Time) bool {
	onlyPauses := t.Saved != nil && t.Paused == nil && !t.Overdue(now) // at its queue limit
	if t.Recovery != task.RecoverySought || onlyPauses {
		return false
	}
	p := s.placing.Load()
	return t.Live() != nil || p == nil || now.Before(p.heldUntil(sn, t))
}

// heldBack reports whether a pending task is held back after a recovery.
func (s *Scheduler) heldBack(sn *state.Snapshot, t *task.Task) bool {
	if p := s.placing.Load(); p != nil {
		return p.heldBack(sn, t)
	}
	return sn.Uncertain(t) // the scheduler has not started yet
}

// backoff is the backoff of a task, as this leader measures it.
type backoff struct {
	state.Waited
	over time.Time // by the monotonic clock
}

// backingOff returns the backoffs that are in progress, sorted by their end. A task's RetryAt may
// be far ahead, because it was set by the clock of an earlier leader, or before this node's clock
// was set back. But the length of the backoff is right. So each task waits at most that long from
// now on, or until its end among the known backoffs.
func backingOff(sn *state.Snapshot, now time.Time, known []backoff) (pauses []backoff) {
	if sn.Counts().BackingOff == 0 {
		return nil
	}
	ends := make(map[state.Waited]time.Time, len(known))
	for _, p := range known {
		ends[p.Waited] = p.over
	}
	for t := range sn.Unfinished() {
		if !t.BackingOff {
			continue
		}
		waited, last := state.Waited{Task: t.ID, Attempt: len(t.Attempts)}, &t.Attempts[len(t.Attempts)-1]
		over, isKnown := ends[waited]
		if !isKnown {
			over = now.Add(max(0, last.RetryAt.Sub(last.EndedAt)))
		}
		pauses = append(pauses, backoff{waited, over})
	}
	slices.SortFunc(pauses, func(a, b backoff) int { return a.over.Compare(b.over) })
	return pauses
}

// resumeWaited retries the tasks whose backoff has ended. It returns the time until the
// next one ends, and the remaining backoffs. Most tasks are resumed earlier, at their
// RetryAt.
func (s *Scheduler) resumeWaited(ctx context.Context, sn *state.Snapshot, pauses []backoff) (time.Duration, []backoff, error) {
	over, rest := elapsed(sn, pauses, time.Now())
	if len(over) > 0 {
		if _, err := s.state.Propose(ctx, state.Resume{Waited: over}, "retry tasks after their backoff"); err != nil {
			return 0, nil, err
		}
	}
	if len(rest) == 0 {
		return maxReapInterval, nil, nil
	}
	return max(minReapInterval, time.Until(rest[0].over)), rest, nil
}

// elapsed returns the tasks whose backoff has ended, as many as fit into the queue and
// into one command, and the remaining backoffs.
func elapsed(sn *state.Snapshot, pauses []backoff, now time.Time) (over []state.Waited, rest []backoff) {
	for i, p := range pauses {
		if p.over.After(now) || len(over) == maxReaped {
			return over, pauses[i:]
		}
		t := sn.Task(p.Task)
		if t != nil && t.BackingOff && len(t.Attempts) == p.Attempt {
			if !sn.QueueHasSpace(t.Owner, len(over)) {
				return over, pauses[i:]
			}
			over = append(over, p.Waited)
		}
	}
	return over, nil
}
