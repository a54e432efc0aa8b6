package pause

import (
	"context"
	"fmt"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// checkEvery is how late a pause at a deadline may begin.
	checkEvery = 250 * time.Millisecond
	// allPauses is how many pauses at deadlines the owners together may have in progress; see package shares.
	allPauses = 32
)

// Deadlines pauses the sandboxes that have asked for it at their deadlines, until ctx ends. The leader runs it.
func (s *Service) Deadlines(ctx context.Context) error {
	var working sync.WaitGroup
	defer working.Wait()
	var begun sync.Map // of task.ID
	turns := shares.NewPool(allPauses)
	for {
		now := time.Now()
		for at, t := range s.State.Snapshot().Deadlines() {
			if at.After(now) {
				break
			}
			if !t.PausesAtDeadline() {
				continue
			}
			if _, known := begun.LoadOrStore(t.ID, true); !known {
				working.Go(func() {
					defer begun.Delete(t.ID)
					pauses := wait.Backoff{First: time.Second, Longest: time.Minute}
					for s.tryOverdue(ctx, turns, t.Owner, t.ID) != nil && pauses.Wait(ctx) == nil {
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

// tryOverdue pauses a sandbox if it is still overdue when its turn comes. If that fails after its allowance, it stops the sandbox.
func (s *Service) tryOverdue(ctx context.Context, turns *shares.Pool, owner string, id task.ID) error {
	if err := turns.Await(ctx, owner, 1); err != nil {
		return err
	}
	defer turns.Release(owner, 1)
	t := s.State.Snapshot().Task(id)
	if t == nil || !t.PausesAtDeadline() || !t.Overdue(time.Now()) {
		return nil
	}
	_, err := s.Pause(ctx, t, task.PauseDeadline)
	// One failure is not enough, because there may have been no leader during the allowance.
	if allowance := t.Spec.PauseAllowance(); err != nil && t.PauseError != "" && t.Overdue(time.Now().Add(-allowance)) {
		reason := fmt.Sprintf("it could not be paused within %v after its deadline: %s", allowance, Reason(err))
		return s.Change(ctx, state.Stop{Task: id, Outcome: task.DeadlineExceeded, Reason: reason}, "end a sandbox that cannot be paused")
	}
	return err
}
