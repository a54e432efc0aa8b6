package pause

import (
	"context"
	"errors"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// findEvery is the shortest time between two searches for new sandboxes with an idle timeout.
	findEvery = time.Second
	// returnWithin is how long clients get to come back after an outage, during which they may have been unable to use their sandboxes.
	returnWithin = time.Minute
)

// IdleTimeouts pauses or ends the sandboxes that nobody has used for their Timeouts.Idle. It asks a sandbox's agent only when
// the timeout may have passed, and never acts without a response. It reads no wall clock, and use causes no log entries.
type IdleTimeouts struct{ Service *Service }

// Run runs on the leader until ctx ends.
func (i IdleTimeouts) Run(ctx context.Context) error {
	var working sync.WaitGroup
	defer working.Wait()
	var watched sync.Map // of task.AttemptID
	turns := newTurns()
	for {
		sn := i.Service.State.Snapshot()
		for t := range sn.Live() {
			if !canBecomeIdle(t) {
				continue
			}
			attempt, timeout := t.Live().AttemptID(t.ID), t.Spec.Timeouts.Idle
			if _, known := watched.LoadOrStore(attempt, true); !known {
				working.Go(func() {
					defer watched.Delete(attempt)
					i.watch(ctx, turns, attempt, timeout)
				})
			}
		}
		if wait.Sleep(ctx, findEvery) != nil || wait.Signal(ctx, sn.Watch()) != nil {
			return ctx.Err()
		}
	}
}

func canBecomeIdle(t *task.Task) bool {
	return t.Spec.Timeouts.Idle > 0 && t.State == task.Running && t.StopAs == "" && t.Recovery != task.RecoverySought
}

// watch enforces the idle timeout of one attempt, until that or ctx ends.
func (i IdleTimeouts) watch(ctx context.Context, turns turns, attempt task.AttemptID, timeout time.Duration) {
	grace := min(timeout, returnWithin)
	var failing time.Duration // for how long the tries to pause the sandbox have failed, at least
	for next, retry, unreachable := grace, time.Second, false; ; {
		t := i.Service.awaitEnd(ctx, attempt, next)
		if ctx.Err() != nil || t == nil || !canBecomeIdle(t) || t.Live().AttemptID(t.ID) != attempt {
			return
		}
		unused, err := i.Service.Agents.Unused(ctx, t)
		switch {
		case err != nil || unreachable:
			next, unreachable = grace, err != nil
		case unused < timeout:
			next, retry, failing = timeout-unused, time.Second, 0
		case i.expire(ctx, turns, t, failing) != nil:
			failing += retry
			next, retry = retry, min(2*retry, time.Minute)
		}
	}
}

// expire pauses or ends an unused sandbox. One that cannot be paused keeps running, at most until Service.Deadlines gives
// up on it. But if nobody has asked for the pause, the sandbox ends when its tries have been failing for too long.
func (i IdleTimeouts) expire(ctx context.Context, turns turns, t *task.Task, failing time.Duration) error {
	if t.PausesAtDeadline() {
		err := i.pause(ctx, turns, t)
		used := errors.Is(err, &task.Error{Code: task.CodeStale})
		tooLong := err != nil && !used && failing >= forgottenAllowance
		hopeless := isFinal(err) || tooLong
		if !task.PausesByDefault(t) || wasAskedToPause(t) || !hopeless {
			return err
		}
		// The sandbox may have been used while it waited for its turn.
		if unused, failed := i.Service.Agents.Unused(ctx, t); failed != nil || unused < t.Spec.Timeouts.Idle {
			return err
		}
	}
	return i.Service.Change(ctx, state.StopUnused{AttemptID: t.Live().AttemptID(t.ID)}, "end a sandbox at its idle timeout")
}

// pause waits for a turn, and pauses a sandbox unless it has been used meanwhile.
func (i IdleTimeouts) pause(ctx context.Context, turns turns, t *task.Task) error {
	pool := turns.of(t)
	if err := pool.Await(ctx, t.Owner, 1); err != nil {
		return err
	}
	defer pool.Release(t.Owner, 1)
	return i.Service.pauseAutomatically(ctx, t, task.PauseIdle, t.Spec.Timeouts.Idle)
}
