package runner

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"ecs/agent/lease"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// lifetime says how far an attempt may still go. Its methods are safe for concurrent use, but
// only one goroutine at a time may call askToEnd.
type lifetime struct {
	id    task.AttemptID
	lease *lease.Lease

	agent   context.Context         // outlives the attempt, and is used to clean up
	attempt context.Context         // ends when the attempt is abandoned
	work    context.Context         // ends also when the attempt is stopped
	abandon context.CancelCauseFunc // ends the attempt without a report
	stop    context.CancelCauseFunc // takes a *Stopped or errLeaving
	wanted  context.Context         // ends like work, except when the attempt is stopped for its disk use
	dismiss context.CancelCauseFunc // takes what stop takes
	staying context.Context         // ends with attempt, and when the node leaves
	leave   context.CancelCauseFunc // takes errLeaving

	killAt   atomic.Pointer[time.Time] // when a program that is being stopped is killed
	hastened chan struct{}             // one slot: killAt was set, or is earlier than before

	mu struct {
		sync.Mutex
		mayStart bool // the attempt is past its preparation, so it can't be recalled
	}
}

func newLifetime(agent context.Context, id task.AttemptID, held *lease.Lease) *lifetime {
	l := &lifetime{id: id, lease: held, agent: agent, hastened: make(chan struct{}, 1)}
	l.attempt, l.abandon = context.WithCancelCause(agent)
	l.work, l.stop = context.WithCancelCause(l.attempt)
	l.wanted, l.dismiss = context.WithCancelCause(l.attempt)
	l.staying, l.leave = context.WithCancelCause(l.attempt)
	return l
}

// check returns why the attempt may not take its next step, or nil.
func (l *lifetime) check() error {
	if !l.lease.Holds(l.id) {
		l.abandon(lease.ErrLapsed)
	}
	return context.Cause(l.work)
}

func (l *lifetime) abandoned() bool { return l.attempt.Err() != nil }

func (l *lifetime) saved() bool {
	stop, ok := errors.AsType[*Stopped](context.Cause(l.work))
	return ok && stop.Outcome == task.Paused
}

func (l *lifetime) deadline() time.Duration { return l.lease.End(l.id) }

// askToEnd ends the attempt's work with a reason. If its program runs, it gets its stop
// signal, and is killed after the grace period. A later call can only shorten that period.
func (l *lifetime) askToEnd(why error, grace time.Duration) {
	by := time.Now().Add(grace)
	if before := l.killAt.Load(); before == nil || by.Before(*before) {
		l.killAt.Store(&by)
		wait.Notify(l.hastened)
	}
	l.stop(why)
	if !isForDisk(why) {
		l.dismiss(why)
	}
}

// recall ends the attempt's work if it is still being prepared, and otherwise does nothing. The leader can't decide
// that, because the report of a start may be on its way.
func (l *lifetime) recall(why *Stopped) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mu.mayStart {
		l.askToEnd(why, 0)
	}
}

// setMayStart ends the time in which the attempt can be recalled, or begins it again.
func (l *lifetime) setMayStart(mayStart bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.mayStart = mayStart
}
