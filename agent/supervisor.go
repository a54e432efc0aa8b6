package agent

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"

	"ecs/internal/task"
)

// errStopped means that the supervisor's run has returned.
var errStopped = errors.New("the supervisor has stopped")

// supervisor manages the attempts of this node: it starts a runner for each and waits for
// all of them. Its fields belong to the goroutine of run. Its methods pass a function to
// that goroutine and wait until it is done.
type supervisor struct {
	*services
	calls   chan func()
	stopped chan struct{}
	claims  *claims
	sweep   chan<- struct{}

	base     context.Context
	attempts map[task.AttemptID]*attempt
	recent   recent
	live     int // runners whose goroutine has not ended
	leaving  bool
	waiters  []*waiter
	runners  sync.WaitGroup

	// Numbers for Status.
	running, removals atomic.Int64
}

// attempt is one attempt that belongs to this node.
type attempt struct {
	*runner
	ended    bool // its program and container have ended
	reported bool // it has ended with a result, which the reporter has
	acked    bool // the leader has acknowledged the result
	done     bool // the container is removed, or left to the sweeper
	spooled  bool // it has output that only the spool has
}

// waiter waits for a condition on the attempts.
type waiter struct {
	holds func() bool
	done  chan struct{}
}

func newSupervisor(k *services, sweep chan<- struct{}) *supervisor {
	return &supervisor{services: k, calls: make(chan func()), stopped: make(chan struct{}),
		claims: newClaims(), sweep: sweep, attempts: map[task.AttemptID]*attempt{}, recent: newRecent()}
}

// run handles calls until ctx has ended and then all runners have. Runners use ctx: what
// they have not ended or removed by then remains.
func (s *supervisor) run(ctx context.Context) {
	defer close(s.stopped)
	s.base = ctx
	for {
		select {
		case call := <-s.calls:
			call()
			s.checkWaiters()
		case <-ctx.Done():
			s.leaving = true
			for s.live > 0 {
				(<-s.calls)()
			}
			s.runners.Wait()
			return
		}
	}
}

// do runs f on the supervisor's goroutine.
func (s *supervisor) do(f func()) error {
	done := make(chan struct{})
	select {
	case s.calls <- func() { defer close(done); f() }:
		<-done
		return nil
	case <-s.stopped:
		return errStopped
	}
}

// checkWaiters wakes the waiters whose condition holds, and updates the numbers.
func (s *supervisor) checkWaiters() {
	running, removing := 0, 0
	for _, m := range s.attempts {
		switch {
		case !m.ended:
			running++
		case !m.done:
			removing++
		}
	}
	s.running.Store(int64(running))
	s.removals.Store(int64(removing))
	gauge(s.metrics, metricRunning, running)
	gauge(s.metrics, metricRemoving, removing)
	waiting := s.waiters[:0]
	for _, w := range s.waiters {
		if w.holds() {
			close(w.done)
		} else {
			waiting = append(waiting, w)
		}
	}
	clear(s.waiters[len(waiting):])
	s.waiters = waiting
}

// await blocks until holds returns true. It is called on the supervisor's goroutine after
// every change.
func (s *supervisor) await(ctx context.Context, holds func() bool) error {
	w := &waiter{holds: holds, done: make(chan struct{})}
	if err := s.do(func() { s.waiters = append(s.waiters, w) }); err != nil {
		return err
	}
	select {
	case <-w.done:
		return nil
	case <-s.stopped:
		return errStopped
	case <-ctx.Done():
		_ = s.do(func() { w.holds = func() bool { return true } }) // removes the waiter
		return ctx.Err()
	}
}

// assign starts an attempt, unless it is known, the node is leaving, or the attempt does
// not belong to the current epoch.
func (s *supervisor) assign(o order) error {
	return s.do(func() {
		if s.leaving || s.attempts[o.attemptID] != nil || s.recent.has(o.attemptID) {
			return
		}
		r := newRunner(s.services, s.base, o)
		if !s.lease.hold(o.attemptID, o.spec.Lease, r.abandon) {
			r.abandon(nil)
			r.log.Warn("ignored an attempt of another epoch", "epoch", o.attemptID.Epoch)
			return
		}
		r.log.Info("attempt started", "image", o.spec.Image)
		s.launch(&attempt{runner: r})
	})
}

// launch starts a runner whose attempt is under the lease.
func (s *supervisor) launch(m *attempt) {
	s.attempts[m.attemptID] = m
	s.claims.add(m.attemptID)
	s.live++
	s.runners.Go(func() {
		m.run(func(result *task.Result) { _ = s.do(func() { s.ended(m, result) }) })
		_ = s.do(func() { s.done(m) })
	})
}

func (s *supervisor) ended(m *attempt, result *task.Result) {
	m.ended, m.reported = true, result != nil
	// If the program will be run again, the task's record does not contain this attempt's
	// output, so clients that follow it read it here.
	again := m.reported && m.spec.ProgramRetries > 0 && m.spec.ProgramFailed(result)
	m.spooled = m.reported && (again || !m.entry.InHead())
	outcome := "abandoned"
	if result != nil {
		outcome = string(result.Outcome)
	} else {
		s.reporter.acknowledge(m.attemptID, true) // removes the report that it runs, if there is one
	}
	if errors.Is(context.Cause(m.life), errLapsed) {
		count(s.metrics, metricLapsed, 1)
	}
	s.metrics.IncrCounterWithLabels([]string{"agent", metricEnded}, 1, []metrics.Label{{Name: "outcome", Value: outcome}})
}

func (s *supervisor) done(m *attempt) {
	m.done = true
	s.live--
	s.claims.drop(m.attemptID)
	if m.maybeLeft {
		notify(s.sweep)
	}
	s.forgetIfDone(m)
}

// forgetIfDone removes an attempt for which nothing is left to do.
func (s *supervisor) forgetIfDone(m *attempt) {
	if m.reported && m.acked {
		s.journal.Remove(m.attemptID)
		if !m.spooled {
			s.spool.Release(m.attemptID)
		}
	}
	if m.done && (m.acked || !m.reported) {
		delete(s.attempts, m.attemptID)
		s.recent.add(m.attemptID)
	}
}

// stop ends an attempt as the leader requests. grace is that of the request, or zero.
func (s *supervisor) stop(tok task.AttemptID, why *stopped, grace time.Duration) error {
	return s.do(func() {
		if m := s.attempts[tok]; m != nil {
			m.askToEnd(why, m.spec.Timeouts.AfterStop(grace))
		}
	})
}

// answered handles the leader's answer to a status: final if the status was an attempt's
// end, stale if the task does not wait for the attempt any more.
func (s *supervisor) answered(tok task.AttemptID, final, stale bool) error {
	return s.do(func() {
		s.reporter.acknowledge(tok, final || stale)
		m := s.attempts[tok]
		switch {
		case m == nil:
		case m.reported && (final || stale):
			m.acked = true
			s.forgetIfDone(m)
		case stale:
			m.abandon(errForgotten)
		}
	})
}

// forget ends attempts that the leader does not want any more.
func (s *supervisor) forget(attemptIDs []task.AttemptID) error {
	for _, tok := range attemptIDs {
		if err := s.answered(tok, false, true); err != nil {
			return err
		}
	}
	return nil
}

// runningAttempts returns the attempts that run, and those whose result the leader has
// not acknowledged. With sure set, it first waits until all abandoned attempts have
// ended.
func (s *supervisor) runningAttempts(ctx context.Context, sure bool) (running []task.AttemptID, err error) {
	err = s.await(ctx, func() bool {
		running = running[:0]
		for tok, m := range s.attempts {
			switch abandoned := !m.ended && m.life.Err() != nil; {
			case abandoned && sure:
				return false
			case !m.ended && !abandoned, m.reported && !m.acked:
				running = append(running, tok)
			}
		}
		return true
	})
	return running, err
}

// leave prevents new attempts.
func (s *supervisor) leave() error { return s.do(func() { s.leaving = true }) }

// endAllForLeaving ends all attempts that still run; see runner.endForLeaving.
func (s *supervisor) endAllForLeaving(why error) error {
	return s.do(func() {
		for _, m := range s.attempts {
			if !m.ended {
				m.endForLeaving(why)
			}
		}
	})
}

// awaitAll waits until cond holds for every attempt.
func (s *supervisor) awaitAll(ctx context.Context, cond func(*attempt) bool) error {
	return s.await(ctx, func() bool {
		for _, m := range s.attempts {
			if !cond(m) {
				return false
			}
		}
		return true
	})
}

func hasEnded(m *attempt) bool   { return m.ended }
func isSettled(m *attempt) bool  { return m.ended && (m.acked || !m.reported) }
func isFinished(m *attempt) bool { return m.done }
