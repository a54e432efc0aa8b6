package pause

import (
	"context"
	"sync"
	"time"

	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// afterRefusal is how long a wanted pause waits after a failure that somebody must mend. Each try freezes the sandbox.
const afterRefusal = 2 * time.Minute

var errResumed = &task.Error{Code: task.CodeBusy, Message: "the sandbox was resumed while its pause was being retried"}

// RetryWanted pauses each sandbox that has task.Task.PauseWanted once its machine responds again. It runs on the leader
// until ctx ends.
func (s *Service) RetryWanted(ctx context.Context) error {
	var working sync.WaitGroup
	defer working.Wait()
	var begun sync.Map // of task.ID
	turns := shares.NewPool(allPauses)
	for {
		sn := s.State.Snapshot()
		for t := range sn.Live() {
			if !t.PauseWanted {
				continue
			}
			if _, known := begun.LoadOrStore(t.ID, true); known {
				continue
			}
			working.Go(func() {
				defer begun.Delete(t.ID)
				s.retryWanted(ctx, turns, t.Owner, t.ID)
			})
		}
		if wait.Sleep(ctx, findEvery) != nil || wait.Signal(ctx, sn.Watch()) != nil {
			return ctx.Err()
		}
	}
}

// retryWanted tries to pause one sandbox until that is no longer wanted, or ctx ends.
func (s *Service) retryWanted(ctx context.Context, turns *shares.Pool, owner string, id task.ID) {
	backoff := wait.Backoff{First: time.Second, Longest: 10 * time.Second}
	for wanted := true; wanted && backoff.Wait(ctx) == nil; {
		if err := turns.Await(ctx, owner, 1); err != nil {
			return
		}
		var err error
		sn := s.State.Snapshot()
		t := sn.Task(id)
		wanted = t != nil && t.PauseWanted
		if wanted && t.Live() != nil && savable(sn, t.Live().AttemptID(id)) != nil {
			cause := task.PauseRequested
			if t.Overdue(time.Now()) {
				cause = task.PauseDeadline
			}
			_, err = s.Pause(ctx, t, cause) // Pause logs its error, and the next round tries again.
		}
		turns.Release(owner, 1)
		if isFinal(err) {
			s.noteError(ctx, t, Reason(err))
			s.awaitEnd(ctx, t.Live().AttemptID(id), afterRefusal)
		}
	}
}

// resumedSince reports whether a resume has cancelled the wanted pause that an earlier version of a task has.
func (s *Service) resumedSince(earlier *task.Task) bool {
	now := s.State.Snapshot().Task(earlier.ID)
	return earlier.PauseWanted && now != nil && now.IsLive(earlier.LastAttempt()) && !now.PauseWanted
}
