package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/agent/runner"
	"ecs/internal/task"
)

const (
	// The steps of leaving, after Grace, each have a time limit. With DefaultGrace they
	// finish before the unit's TimeoutStopSec. Ending a container may take runner.KillTimeout,
	// and is retried if it fails.
	endTimeout       = runner.LeaveGrace + runner.KillTimeout + 5*time.Second
	flushTimeout     = 5 * time.Second
	goodbyeTimeout   = 3 * time.Second
	removeAllTimeout = 30 * time.Second
)

// ErrForGood, as the cause of the end of Run's context, means that the node leaves its
// cluster for good: other agents fetch its output first.
var ErrForGood = errors.New("the node leaves for good")

// Preempt, as the cause of the end of Run's context, is like ErrForGood on a machine that is
// switched off soon, such as a preempted one.
type Preempt struct {
	Within time.Duration // from now until the machine is switched off
}

// Error implements error.
func (h *Preempt) Error() string {
	return fmt.Sprintf("the machine is switched off in %s", h.Within)
}

// Is reports whether target is ErrForGood.
func (h *Preempt) Is(target error) bool { return target == ErrForGood }

// pace says how an agent divides its time between the steps of leaving.
type pace struct {
	why      string        // for the owners of its tasks, see task.Leaving
	grace    time.Duration // for running attempts
	handOver time.Duration // for its output; 0: other agents don't fetch it
	until    time.Time     // when the hand-over must have ended; zero: handOver alone counts
}

// preempted divides the time until the machine is switched off. With a notice of 30 s,
// attempts get 10 s to end by themselves. Ending the others and reporting all results takes
// about a second. Other agents fetch output until 25 s have passed, the newest first. That
// leaves 5 s for the goodbye, after which the unfinished tasks run elsewhere at once. Without it
// the leader would wait until their leases have ended.
func (p pace) preempted(within time.Duration, now time.Time) pace {
	p.why = task.LeavingPreempted
	p.grace = min(p.grace, within/3)
	p.until = now.Add(within - within/6)
	return p
}

// left returns how long a hand-over may take if it begins now.
func (p pace) left(now time.Time) time.Duration {
	if p.until.IsZero() {
		return p.handOver
	}
	return min(p.handOver, p.until.Sub(now))
}

// leave ends attempts and containers and tells the leader.
func (a *Agent) leave(life context.Context, p pace, hangUp func(), offline <-chan struct{}) error {
	a.cfg.Log.Info("leaving", "grace", p.grace)
	began := time.Now()
	a.health.Leave(p.why)
	a.warm.Shut()
	a.receiver.Leave()
	_ = a.supervisor.leave() // the supervisor stops only after life has ended
	graceful := a.within(life, p.grace, hasEnded)
	a.lease.StopResuming()
	if graceful != nil {
		_ = a.supervisor.endAllForLeaving()
	}
	ended := a.within(life, endTimeout, hasEnded)
	flushed := a.within(life, flushTimeout, isSettled)
	if p.handOver == 0 && a.cfg.Preempted != nil {
		if notice := a.cfg.Preempted(); notice != nil {
			p.handOver = a.cfg.HandOver
			p = p.preempted(notice.Within, began)
			a.health.Leave(p.why)
		}
	}
	a.sender.Run(life, p.left(time.Now()))
	if ended == nil {
		a.session.Goodbye()
		select {
		case <-offline:
		case <-time.After(goodbyeTimeout):
			a.cfg.Log.Warn("could not say goodbye: there is no session with the leader")
		}
	} else {
		ended = fmt.Errorf("end every attempt: %w", ended)
	}
	hangUp()
	<-offline
	if flushed != nil {
		a.cfg.Log.Warn("results not acknowledged", "results", a.reporter.Unacknowledged())
	}
	removed := a.emptied(life)
	if removed != nil {
		removed = fmt.Errorf("remove every container: %w", removed)
	}
	left := a.reap(life)
	if left != nil {
		left = fmt.Errorf("remove the last containers: %w", left)
	}
	return errors.Join(ended, removed, left)
}

// emptied waits until the containers of all attempts and all warm containers are removed.
func (a *Agent) emptied(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removeAllTimeout)
	defer cancel()
	return errors.Join(a.supervisor.awaitAll(ctx, isFinished), a.warm.Emptied(ctx))
}

// within waits until cond holds for every attempt.
func (a *Agent) within(ctx context.Context, limit time.Duration, cond func(*attempt) bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return a.supervisor.awaitAll(ctx, cond)
}
