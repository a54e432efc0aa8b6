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

// errStopped means that supervisor.run has returned.
var errStopped = errors.New("the supervisor has stopped")

// supervisor manages the attempts of this node. It starts a runner for each attempt, and waits for all runners to end.
// Only the goroutine that executes run touches the supervisor's state. The other methods pass a function to that
// goroutine, and wait until the function has returned.
type supervisor struct {
	factory  *runner.Factory
	lease    *lease.Lease
	reporter *session.Reporter
	journal  *journal.Journal
	spool    *spool.Spool
	damage   *damage.Detector
	metrics  *metrics.Metrics

	calls   chan func()
	stopped chan struct{}
	// leftovers wakes the sweeper when a runner or an earlier process has left a container behind.
	leftovers chan struct{}
	// erasing is a semaphore that limits the number of concurrent calls of erase.
	erasing chan struct{}
	// claimed holds the IDs of the attempts that have a container or may still get one.
	claimed sync.Map

	base     context.Context
	attempts map[task.AttemptID]*attempt
	recent   recent
	live     int  // live counts the runners whose goroutine has not ended.
	leaving  bool // While leaving is set, only sandboxes are started.
	closed   bool // Once closed is set, no attempt is started.
	waiters  []*waiter
	runners  sync.WaitGroup

	// Status reports these counts of running attempts and pending removals.
	running, removals atomic.Int64
}

// attempt is one attempt that belongs to this node.
type attempt struct {
	*runner.Runner
	id       task.AttemptID
	spec     *task.Spec
	ended    bool // The attempt's program and container have ended.
	reported bool // The attempt has ended with a result, which goes to the reporter.
	acked    bool // The leader has acknowledged the result.
	done     bool // The container was removed, or was left to the sweeper.
	erased   bool // The erase method was started for the attempt.
	taken    bool // takeSandboxes has already returned the attempt.
	spooled  bool // Some of the attempt's output exists only in the spool.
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

// run handles calls until ctx has ended and all runners have returned. The runners also stop when ctx ends. They leave
// behind any program or container that they have not ended or removed by then.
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

// checkWaiters wakes the waiters whose condition holds. It also updates the counts of running attempts and pending
// removals.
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

// await blocks until holds returns true. The supervisor's goroutine calls holds after every change.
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
		// A condition that is always true makes checkWaiters remove the waiter.
		_ = s.do(func() { w.holds = func() bool { return true } })
		return ctx.Err()
	}
}

// Assign starts an attempt, unless the attempt is already known or does not belong to the current epoch. A node that is
// leaving starts only sandboxes, so that they can be moved. Later in its departure, the node starts nothing.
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

// launch starts the runner of an attempt. The lease must already cover the attempt.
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
		// This call drops any pending report that the attempt is running.
		s.reporter.Acknowledge(m.id, true)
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

// erase removes the files of an acknowledged attempt. It must not run on the supervisor's goroutine. Otherwise, when a
// thousand tasks end together, the responses to heartbeats would wait for the disk until the lease has lapsed.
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
	// do fails only after the supervisor has stopped, and then no attempt runs.
	_ = s.do(func() {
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

// claims reports whether the attempt has a container or may still get one. It does not block.
func (s *supervisor) claims(id task.AttemptID) bool {
	_, claimed := s.claimed.Load(id)
	return claimed
}

// leave stops the supervisor from starting new attempts, except for sandboxes. The leader may have placed a sandbox
// here before it knew that the node is leaving, and it would not place that sandbox again.
func (s *supervisor) leave() error { return s.do(func() { s.leaving = true }) }

// takeSandboxes returns the sandboxes that have not ended and that no earlier call has returned. If it finds none, the
// supervisor starts no more sandboxes.
func (s *supervisor) takeSandboxes() (all []move.Sandbox) {
	// do fails only after the supervisor has stopped, and then no sandbox runs.
	_ = s.do(func() {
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

// endForLeaving calls Runner.EndForLeaving for each attempt that has not ended and for which chosen returns true.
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
