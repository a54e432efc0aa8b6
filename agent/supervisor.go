package agent

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"

	"ecs/agent/images/damage"
	"ecs/agent/journal"
	"ecs/agent/lease"
	"ecs/agent/move"
	"ecs/agent/runner"
	"ecs/agent/session"
	"ecs/agent/spool"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// errStopped means that the supervisor's run has returned.
var errStopped = errors.New("the supervisor has stopped")

// supervisor manages the attempts of this node: it starts a runner for each and waits for
// all of them. Its state belongs to the goroutine of run. Its methods pass a function to
// that goroutine and wait until it is done.
type supervisor struct {
	factory  *runner.Factory
	lease    *lease.Lease
	reporter *session.Reporter
	journal  *journal.Journal
	spool    *spool.Spool
	damage   *damage.Detector
	metrics  *metrics.Metrics

	calls     chan func()
	stopped   chan struct{}
	leftovers chan struct{} // one slot: a runner or an earlier process has left a container to the sweeper
	erasing   chan struct{} // one slot for each erase in progress
	claimed   sync.Map      // the IDs of the attempts that have a container, or may get one

	base     context.Context
	attempts map[task.AttemptID]*attempt
	recent   recent
	live     int  // runners whose goroutine has not ended
	leaving  bool // it starts only sandboxes
	closed   bool // it starts nothing
	waiters  []*waiter
	runners  sync.WaitGroup

	// Numbers for Status.
	running, removals atomic.Int64
}

// attempt is one attempt that belongs to this node.
type attempt struct {
	*runner.Runner
	id       task.AttemptID
	spec     *task.Spec
	ended    bool // its program and container have ended
	reported bool // it has ended with a result, which the reporter has
	acked    bool // the leader has acknowledged the result
	done     bool // the container is removed, or left to the sweeper
	erased   bool // erase was started
	taken    bool // takeSandboxes has returned it
	spooled  bool // it has output that only the spool has
}

// waiter waits for a condition on the attempts.
type waiter struct {
	holds func() bool
	done  chan struct{}
}

func newSupervisor(f *runner.Factory, l *lease.Lease, r *session.Reporter, j *journal.Journal, sp *spool.Spool, d *damage.Detector, m *metrics.Metrics) *supervisor {
	return &supervisor{factory: f, lease: l, reporter: r, journal: j, spool: sp, damage: d, metrics: m,
		calls: make(chan func()), stopped: make(chan struct{}), leftovers: make(chan struct{}, 1), erasing: make(chan struct{}, DefaultRemovals),
		attempts: map[task.AttemptID]*attempt{}, recent: newRecent()}
}

// run handles calls until ctx has ended and then all runners have. The runners stop with
// ctx too, and leave behind what they have not ended or removed by then.
func (s *supervisor) run(ctx context.Context) {
	defer close(s.stopped)
	s.base = ctx
	for {
		select {
		case call := <-s.calls:
			call()
			s.checkWaiters()
		case <-ctx.Done():
			s.closed = true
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
	gauge(s.metrics, "attempts_running", running)
	gauge(s.metrics, "removals_pending", removing)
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

// Assign starts an attempt, unless it is known or does not belong to the current epoch. A node that is leaving
// starts only sandboxes, so that they can be moved, and later none at all.
func (s *supervisor) Assign(a runner.Assignment) error {
	return s.do(func() {
		if s.closed || s.leaving && !a.Spec.Idle || s.attempts[a.ID] != nil || s.recent.has(a.ID) {
			return
		}
		r := s.factory.New(s.base, a)
		if !s.lease.Hold(a.ID, a.Spec.Lease, r.Abandon) {
			r.Abandon(nil)
			r.Log().Warn("ignored an attempt of another epoch", "epoch", a.ID.Epoch)
			return
		}
		r.Log().Info("attempt started", "image", a.Spec.Image)
		s.launch(&attempt{Runner: r, id: a.ID, spec: &a.Spec})
	})
}

// launch starts a runner whose attempt is under the lease.
func (s *supervisor) launch(m *attempt) {
	s.attempts[m.id] = m
	s.claimed.Store(m.id, true)
	s.live++
	s.runners.Go(func() {
		leftover := m.Run(func(result *task.Result, spooled bool) { _ = s.do(func() { s.ended(m, result, spooled) }) })
		_ = s.do(func() { s.done(m, leftover) })
	})
}

func (s *supervisor) ended(m *attempt, result *task.Result, spooled bool) {
	m.ended, m.reported, m.spooled = true, result != nil, spooled
	outcome := "abandoned"
	if result != nil {
		outcome = string(result.Outcome)
	} else {
		s.reporter.Acknowledge(m.id, true) // removes the report that it runs, if there is one
	}
	if errors.Is(m.Abandoned(), lease.ErrLapsed) {
		s.metrics.IncrCounter([]string{"agent", "leases_lapsed"}, 1)
	}
	s.metrics.IncrCounterWithLabels([]string{"agent", "attempts_ended"}, 1, []metrics.Label{{Name: "outcome", Value: outcome}})
}

func (s *supervisor) done(m *attempt, leftover bool) {
	m.done = true
	s.live--
	s.claimed.Delete(m.id)
	if leftover {
		wait.Notify(s.leftovers)
	}
	s.forgetIfDone(m)
}

// forgetIfDone removes an attempt for which nothing is left to do.
func (s *supervisor) forgetIfDone(m *attempt) {
	if m.reported && m.acked && !m.erased {
		m.erased = true
		s.runners.Go(func() { s.erase(m.id, m.spooled) })
	}
	if m.done && (m.acked || !m.reported) {
		delete(s.attempts, m.id)
		s.recent.add(m.id)
	}
}

// erase removes the files of an acknowledged attempt. It must not run on the supervisor's goroutine: when a
// thousand tasks end together, the answers to heartbeats would wait behind the disk until the lease has lapsed.
func (s *supervisor) erase(id task.AttemptID, spooled bool) {
	s.erasing <- struct{}{}
	defer func() { <-s.erasing }()
	s.journal.Remove(id)
	if !spooled {
		s.spool.Release(id)
	}
}

// Stop implements session.Attempts.
func (s *supervisor) Stop(id task.AttemptID, why *runner.Stopped, grace time.Duration) error {
	return s.do(func() {
		if m := s.attempts[id]; m != nil {
			m.Stop(why, m.spec.Timeouts.AfterStop(grace))
		}
	})
}

// SetHosts implements session.Attempts.
func (s *supervisor) SetHosts(id task.AttemptID, version uint64, allowed []string, headers *task.Headers) error {
	return s.do(func() {
		if m := s.attempts[id]; m != nil {
			m.Hosts().Set(version, allowed, headers)
		}
	})
}

// Answered implements session.Attempts.
func (s *supervisor) Answered(id task.AttemptID, final, stale bool) error {
	return s.do(func() {
		s.reporter.Acknowledge(id, final || stale)
		m := s.attempts[id]
		switch {
		case m == nil:
		case m.reported && (final || stale):
			m.acked = true
			s.forgetIfDone(m)
		case stale:
			m.Abandon(lease.ErrForgotten)
		}
	})
}

// Unsettled implements session.Attempts.
func (s *supervisor) Unsettled(ctx context.Context, awaitAbandoned bool) (running []session.Unsettled, err error) {
	err = s.await(ctx, func() bool {
		running = running[:0]
		for id, m := range s.attempts {
			switch abandoned := !m.ended && m.Abandoned() != nil; {
			case abandoned && awaitAbandoned:
				return false
			case !m.ended && !abandoned, m.reported && !m.acked:
				a := session.Unsettled{ID: id, Ended: m.ended}
				if m.spec.Exec {
					a.HostsVersion, a.Hosts = m.Hosts().Newest()
				}
				running = append(running, a)
			}
		}
		return true
	})
	return running, err
}

// Running returns how many attempts have not ended.
func (s *supervisor) Running() int { return int(s.running.Load()) }

// unended returns the runner of an attempt that has not ended, or nil.
func (s *supervisor) unended(id task.AttemptID) (r *runner.Runner) {
	_ = s.do(func() { // do fails only when nothing runs any more
		if m := s.attempts[id]; m != nil && !m.ended {
			r = m.Runner
		}
	})
	return r
}

// awaitUnended is like unended, but waits for an attempt that has not been assigned yet.
func (s *supervisor) awaitUnended(ctx context.Context, id task.AttemptID) *runner.Runner {
	if s.await(ctx, func() bool { return s.attempts[id] != nil || s.recent.has(id) }) != nil {
		return nil
	}
	return s.unended(id)
}

// claims reports whether the attempt has a container or may get one. It does not block.
func (s *supervisor) claims(id task.AttemptID) bool {
	_, claimed := s.claimed.Load(id)
	return claimed
}

// leave prevents new attempts, except sandboxes that the leader has placed before it knew. It would not place those again.
func (s *supervisor) leave() error { return s.do(func() { s.leaving = true }) }

// takeSandboxes returns the unended sandboxes that it has not returned before. Once there are none, no more are started.
func (s *supervisor) takeSandboxes() (all []move.Sandbox) {
	_ = s.do(func() { // do fails only when nothing runs any more
		for _, m := range s.attempts {
			if isSandbox(m) && !m.ended && !m.taken {
				m.taken = true
				all = append(all, move.Sandbox{ID: m.id, Owner: m.Owner(), Settled: m.Settled(), Log: m.Log()})
			}
		}
		s.closed = s.closed || len(all) == 0
	})
	return all
}

// endForLeaving ends the chosen attempts that still run; see Runner.EndForLeaving.
func (s *supervisor) endForLeaving(chosen func(*attempt) bool) error {
	return s.do(func() {
		for _, m := range s.attempts {
			if !m.ended && chosen(m) {
				m.EndForLeaving()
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

func isSandbox(m *attempt) bool  { return m.spec.Idle }
func hasEnded(m *attempt) bool   { return m.ended }
func isSettled(m *attempt) bool  { return m.ended && (m.acked || !m.reported) }
func isFinished(m *attempt) bool { return m.done }
