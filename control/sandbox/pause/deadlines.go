package pause

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// checkEvery is how often deadlines are checked, and so how late a pause may begin.
	checkEvery = 250 * time.Millisecond
	// allPauses limits the concurrent pauses that deadlines trigger, across all owners; see package shares.
	allPauses = 32
)

// Deadlines pauses each sandbox that PausesAtDeadline when its deadline passes, or moves the deadline if that follows the
// use of the sandbox. It runs on the leader until ctx ends.
func (s *Service) Deadlines(ctx context.Context) error {
	var working sync.WaitGroup
	defer working.Wait()
	var begun sync.Map // of task.ID
	turns := newTurns()
	for {
		now := time.Now()
		for at, t := range s.State.Snapshot().Deadlines() {
			if at.After(now) {
				break
			}
			if !t.PausesAtDeadline() || t.Recovery == task.RecoverySought { // its agent has not joined yet
				continue
			}
			if _, known := begun.LoadOrStore(t.ID, true); !known {
				working.Go(func() {
					defer begun.Delete(t.ID)
					pauses := wait.Backoff{First: time.Second, Longest: time.Minute}
					// A try counts as use itself, so this is asked only before the first one.
					inUse := sync.OnceValue(func() bool { return s.mayBeRescued(ctx, t) })
					for s.tryOverdue(ctx, turns.of(t), t.Owner, t.ID, inUse) != nil && pauses.Wait(ctx) == nil {
						continue
					}
				})
			}
		}
		if err := wait.Sleep(ctx, checkEvery); err != nil {
			return err
		}
	}
}

// tryOverdue waits for a slot in the pool, and pauses a sandbox if it is still past its deadline. If pausing keeps failing after the grace
// period (Spec.PauseAllowance), tryOverdue stops the sandbox. It does so at once if a pause by default cannot succeed, and
// the sandbox is not in use.
func (s *Service) tryOverdue(ctx context.Context, turns *shares.Pool, owner string, id task.ID, inUse func() bool) error {
	if postponed, err := s.postpone(ctx, id); postponed {
		return err
	}
	if err := turns.Await(ctx, owner, 1); err != nil {
		return err
	}
	defer turns.Release(owner, 1)
	t, useLasts := s.overdue(id)
	if t == nil {
		return nil
	}
	forgotten := t.PausesByDefault() && !inUse()
	err := s.pauseAutomatically(ctx, t, task.PauseDeadline, useLasts)
	if useLasts > 0 && errors.Is(err, &task.Error{Code: task.CodeStale}) { // a call has come, so the next try moves the deadline
		return err
	}
	if forgotten && isFinal(err) {
		return s.giveUp(ctx, t, "it has reached its deadline, and could not be paused: "+Reason(err), err)
	}
	// An earlier try must have failed too, because the cluster may have had no leader during the whole grace period.
	if allowance := t.Spec.PauseAllowance(); err != nil && t.PauseError != "" && t.Overdue(time.Now().Add(-allowance)) {
		reason := fmt.Sprintf("it could not be paused within %v after its deadline: %s", allowance, Reason(err))
		return s.giveUp(ctx, t, reason, err)
	}
	return err
}

// giveUp stops an overdue sandbox that cannot be paused. It keeps the files of an earlier pause. If an outage
// is to blame, any other save is kept too: the first Stop only arranges that, and that of the next try takes effect.
func (s *Service) giveUp(ctx context.Context, t *task.Task, reason string, failure error) error {
	stop := state.Stop{Task: t.ID, Outcome: task.DeadlineExceeded, Reason: reason}
	stop.Missed = !isFinal(failure) && t.KeepsDeadline()
	return s.Change(ctx, stop, "end a sandbox that cannot be paused")
}

// overdue returns a sandbox if it is to be paused at a deadline that has passed, and otherwise nil. useLasts is how long ago its last use
// must be, or 0 if it is paused even while it is in use.
func (s *Service) overdue(id task.ID) (t *task.Task, useLasts time.Duration) {
	sn, now := s.State.Snapshot(), time.Now()
	switch t = sn.Task(id); {
	case t == nil || !t.PausesAtDeadline() || !t.Overdue(now):
		return nil, 0
	case sn.MayPostponePause(t, now):
		return t, t.UseLasts()
	}
	return t, 0
}

// postpone moves the deadline of an overdue sandbox that is in use to the time at which it will count as unused. It returns
// false if the agent does not respond or is too old. Trying the pause is safe then, because a current agent checks the use again.
func (s *Service) postpone(ctx context.Context, id task.ID) (inUse bool, err error) {
	t, useLasts := s.overdue(id)
	if useLasts == 0 {
		return false, nil
	}
	if unused, err := s.Agents.Unused(ctx, t); err == nil && unused < useLasts {
		return true, s.Change(ctx, state.PostponePause{AttemptID: t.Live().AttemptID(id), In: useLasts - unused}, "postpone the pause of a sandbox that is in use")
	}
	return false, nil
}
