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
					use := new(usage)
					for s.tryOverdue(ctx, turns.of(t), t.Owner, t.ID, use) != nil && pauses.Wait(ctx) == nil {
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

// tryOverdue waits for a slot in the pool, and pauses a sandbox if it is still past its deadline. If pausing keeps
// failing after the grace period (Spec.PauseAllowance), tryOverdue stops the sandbox. A forgotten sandbox gets a shorter
// period, and none if its pause cannot succeed.
func (s *Service) tryOverdue(ctx context.Context, turns *shares.Pool, owner string, id task.ID, use *usage) error {
	if postponed, err := s.postpone(ctx, id); postponed {
		return err
	}
	var t *task.Task
	var useLasts time.Duration
	inTurn := func(pause func() error) error {
		t = nil
		if err := turns.Await(ctx, owner, 1); err != nil {
			return err
		}
		defer turns.Release(owner, 1)
		if t, useLasts = s.overdue(id); t == nil {
			return nil
		}
		defer func() { use.lastTry = time.Now() }()
		return pause()
	}
	var unattended bool
	err := inTurn(func() error {
		unattended = task.PausesByDefault(t) && s.isUnattended(ctx, t, use)
		return s.pauseAutomatically(ctx, t, task.PauseDeadline, useLasts)
	})
	if t == nil || err == nil {
		return err
	}
	forgotten := unattended && !s.hasWorked(ctx, t, use)
	if task.PausesByDefault(t) && !forgotten && errors.Is(err, &task.Error{Code: task.CodeForbidden}) {
		noRoom := err
		err = inTurn(func() error {
			if unattended && s.storesMuchWithoutQuota(t.Owner) {
				return noRoom
			}
			return s.pauseWithinQuota(ctx, t, useLasts)
		})
	}
	if t == nil || err == nil {
		return err
	}
	if useLasts > 0 && errors.Is(err, &task.Error{Code: task.CodeStale}) { // a call has come, so the next try moves the deadline
		return err
	}
	if forgotten && isFinal(err) {
		return s.giveUp(ctx, t, "it has reached its deadline, and could not be paused: "+Reason(err))
	}
	allowance := t.Spec.PauseAllowance()
	if forgotten {
		allowance = forgottenAllowance
	}
	// An earlier try must have failed too, because the cluster may have had no leader during the whole grace period.
	if t.PauseError != "" && t.Overdue(time.Now().Add(-allowance)) {
		reason := fmt.Sprintf("it could not be paused within %v after its deadline: %s", allowance, Reason(err))
		return s.giveUp(ctx, t, reason)
	}
	return err
}

// giveUp stops an overdue sandbox that cannot be paused. If it has a save, it stays paused with those files.
func (s *Service) giveUp(ctx context.Context, t *task.Task, reason string) error {
	stop := state.Stop{Task: t.ID, Outcome: task.DeadlineExceeded, Reason: reason}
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
