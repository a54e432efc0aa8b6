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
	// leftovers is signalled when a runner or an earlier agent process has left a container behind. The signal wakes
	// the sweeper, which removes such containers.
	leftovers chan struct{}
	// eraseSlots is a semaphore. It limits how many ended attempts have their files deleted at the same time.
	eraseSlots chan struct{}
	// claimed holds the IDs of the attempts that have a container or may still get one. The cleanup of leftover
	// containers skips these attempts.
	claimed sync.Map

	base        context.Context
	attempts    map[task.AttemptID]*attempt
	recent      recent
	liveRunners int // liveRunners counts the runners whose goroutine has not ended.
	// leaving means that the node is leaving the cluster. It then starts no new attempts except sandboxes, because the
	// leader would not retry a sandbox elsewhere. Such a sandbox starts here and is then moved to another node.
	leaving bool
	closed  bool // closed means that no more attempts are started.
	waiters []*waiter
	runners sync.WaitGroup

	// Agent.Status reports these two counts. running counts the attempts that have not ended. removals counts the ended
	// attempts whose container has yet to be removed.
	running, removals atomic.Int64
}

// attempt holds the supervisor's state for one attempt on this node.
type attempt struct {
	*runner.Runner
	id           task.AttemptID
	spec         *task.Spec
	ended        bool // ended means that the attempt's program and container have stopped.
	hasResult    bool // hasResult means that the attempt has ended with a result to send to the leader.
	acked        bool // acked means that the leader has acknowledged the result.
	done         bool // done means that the container was removed, or was left for a later cleanup.
	eraseStarted bool // eraseStarted means that the deletion of the attempt's files has begun.
	moving       bool // moving means that the attempt is a sandbox that was picked for a move to another node.
	keepOutput   bool // keepOutput means that the attempt's output must stay on this node's disk for clients to read.
}

// waiter represents a blocked call of await. The supervisor closes done once cond returns true.
type waiter struct {
	cond func() bool
	done chan struct{}
}

func newSupervisor(f *runner.Factory, l *lease.Lease, r *session.Reporter, j *journal.Journal,
	sp *spool.Spool, d *damage.Detector, m *metrics.Metrics) *supervisor {
	return &supervisor{factory: f, lease: l, reporter: r, journal: j, spool: sp, damage: d, metrics: m,
		calls: make(chan func()), stopped: make(chan struct{}), leftovers: make(chan struct{}, 1),
		eraseSlots: make(chan struct{}, DefaultRemovals),
		attempts:   map[task.AttemptID]*attempt{}, recent: newRecent()}
}

// run executes the functions that other goroutines pass to the do method. It returns once ctx has ended and all runners
// have returned. When ctx ends, each runner returns promptly, and may leave its program running or its container in
// place.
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
			for s.liveRunners > 0 {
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

// checkWaiters wakes each goroutine that is blocked in await and whose condition is now true. It also updates the
// counts of running attempts and of containers that have yet to be removed.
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
		if w.cond() {
			close(w.done)
		} else {
			waiting = append(waiting, w)
		}
	}
	clear(s.waiters[len(waiting):])
	s.waiters = waiting
}

// await blocks until cond returns true. The supervisor's goroutine calls cond after every change.
func (s *supervisor) await(ctx context.Context, cond func() bool) error {
	w := &waiter{cond: cond, done: make(chan struct{})}
	if err := s.do(func() { s.waiters = append(s.waiters, w) }); err != nil {
		return err
	}
	select {
	case <-w.done:
		return nil
	case <-s.stopped:
		return errStopped
	case <-ctx.Done():
		// The waiter is no longer needed. Its condition is made always true, so that checkWaiters removes it.
		_ = s.do(func() { w.cond = func() bool { return true } })
		return ctx.Err()
	}
}

// Assign starts an attempt. It ignores an attempt that it already knows. It also ignores an attempt that was assigned
// under another epoch, that is, under another registration of this node with the leader.
//
// While the node is leaving the cluster, Assign ignores all attempts except sandboxes. A sandbox is at_most_once, so
// the leader would not retry it elsewhere. It is therefore started here, and then moved to another node. Once no
// sandbox is left to move (see takeSandboxes), Assign ignores new sandboxes too.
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

// launch starts the runner of an attempt. The caller must already have registered the attempt with s.lease.Hold, so
// that the attempt is killed if the node loses contact with the leader for too long.
func (s *supervisor) launch(m *attempt) {
	s.attempts[m.id] = m
	s.claimed.Store(m.id, true)
	s.liveRunners++
	s.runners.Go(func() {
		leftover := m.Run(func(result *task.Result, keep bool) { _ = s.do(func() { s.ended(m, result, keep) }) })
		_ = s.do(func() { s.done(m, leftover) })
	})
}

func (s *supervisor) ended(m *attempt, result *task.Result, keepOutput bool) {
	m.ended, m.hasResult, m.keepOutput = true, result != nil, keepOutput
	outcome := "abandoned"
	if result != nil {
		outcome = string(result.Outcome)
	} else {
		// No result will be sent, but a report that the attempt is running may still be queued for the leader. That
		// report is now wrong, so it is dropped by treating it as acknowledged.
		s.reporter.Acknowledge(m.id, true)
	}
	if errors.Is(m.Abandoned(), lease.ErrLapsed) {
		s.metrics.IncrCounter([]string{"agent", "leases_lapsed"}, 1)
	}
	s.metrics.IncrCounterWithLabels([]string{"agent", "attempts_ended"}, 1, []metrics.Label{{Name: "outcome", Value: outcome}})
}

func (s *supervisor) done(m *attempt, leftover bool) {
	m.done = true
	s.liveRunners--
	s.claimed.Delete(m.id)
	if leftover {
		wait.Notify(s.leftovers)
	}
	s.forgetIfDone(m)
}

// forgetIfDone takes each of two cleanup steps as soon as it is due:
//   - Once the leader has acknowledged the attempt's result, it starts to erase the attempt's data from the
//     disk.
//   - Once the runner has returned, it drops the attempt from s.attempts. If the attempt has a result, the
//     leader must have acknowledged that result first.
func (s *supervisor) forgetIfDone(m *attempt) {
	if m.hasResult && m.acked && !m.eraseStarted {
		m.eraseStarted = true
		s.runners.Go(func() { s.erase(m.id, m.keepOutput) })
	}
	if m.done && (m.acked || !m.hasResult) {
		delete(s.attempts, m.id)
		s.recent.add(m.id)
	}
}

// erase deletes an attempt's journal record, and also its output unless keepOutput is set. It is called once the leader
// has acknowledged the result.
//
// erase can be slow, so it must not run on the supervisor's goroutine. It would hold up the leader's messages there,
// including those that renew the node's lease. If a thousand tasks ended together on a slow disk, the lease would
// expire.
func (s *supervisor) erase(id task.AttemptID, keepOutput bool) {
	s.eraseSlots <- struct{}{}
	defer func() { <-s.eraseSlots }()
	s.journal.Remove(id)
	if !keepOutput {
		s.spool.Release(id)
	}
}

// Stop ends an attempt at the leader's request. It implements session.Attempts.
func (s *supervisor) Stop(id task.AttemptID, why *runner.Stopped, grace time.Duration) error {
	return s.do(func() {
		if m := s.attempts[id]; m != nil {
			m.Stop(why, m.spec.Timeouts.AfterStop(grace))
		}
	})
}

// SetHosts replaces an attempt's host allowlist and HTTP headers. It implements session.Attempts.
func (s *supervisor) SetHosts(id task.AttemptID, version uint64, allowed []string, headers *task.Headers) error {
	return s.do(func() {
		if m := s.attempts[id]; m != nil {
			m.Hosts().Set(version, allowed, headers)
		}
	})
}

// SetIdentity replaces an attempt's identity tokens. It implements session.Attempts.
func (s *supervisor) SetIdentity(id task.AttemptID, files task.IdentityFiles) error {
	return s.do(func() {
		if m := s.attempts[id]; m != nil {
			m.Identity().Set(files)
		}
	})
}

// Answered handles the leader's acknowledgement of an attempt's status report. final means that the report was about
// the attempt's end. stale means that the leader no longer needs the attempt. Answered implements session.Attempts.
func (s *supervisor) Answered(id task.AttemptID, final, stale bool) error {
	return s.do(func() {
		s.reporter.Acknowledge(id, final || stale)
		m := s.attempts[id]
		switch {
		case m == nil:
		case m.hasResult && (final || stale):
			m.acked = true
			s.forgetIfDone(m)
		case stale:
			m.Abandon(lease.ErrForgotten)
		}
	})
}

// Unsettled returns the running attempts, and the attempts whose result the leader has not acknowledged. It implements
// session.Attempts.
func (s *supervisor) Unsettled(ctx context.Context, awaitAbandoned bool) (running []session.Unsettled, err error) {
	err = s.await(ctx, func() bool {
		running = running[:0]
		for id, m := range s.attempts {
			switch abandoned := !m.ended && m.Abandoned() != nil; {
			case abandoned && awaitAbandoned:
				return false
			case !m.ended && !abandoned, m.hasResult && !m.acked:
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

// unended returns the runner of an attempt. It returns nil if the attempt is unknown or has ended.
func (s *supervisor) unended(id task.AttemptID) (r *runner.Runner) {
	// The error is ignored, because s.do fails only after the supervisor has stopped. No attempt runs then.
	_ = s.do(func() {
		if m := s.attempts[id]; m != nil && !m.ended {
			r = m.Runner
		}
	})
	return r
}

// awaitUnended waits until the attempt has been assigned to this node, and returns the attempt's runner. It returns nil
// if the attempt has already ended, or if ctx ends first.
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

// leave makes the supervisor ignore newly assigned attempts, because the node is leaving the cluster. The leader can
// retry their tasks on other nodes. Sandboxes are the exception, because the leader never retries a sandbox. A newly
// assigned sandbox still starts here, and is then moved to another node.
func (s *supervisor) leave() error { return s.do(func() { s.leaving = true }) }

// takeSandboxes returns the running sandboxes, so that the caller can move them off this node before it leaves the
// cluster. It returns each sandbox only once. The caller repeats the call until the list is empty.
//
// When takeSandboxes returns an empty list, it also stops the supervisor from starting attempts. A sandbox that started
// later would never be moved.
func (s *supervisor) takeSandboxes() (all []move.Sandbox) {
	// The error is ignored, because s.do fails only after the supervisor has stopped. No sandbox runs then.
	_ = s.do(func() {
		for _, m := range s.attempts {
			if isSandbox(m) && !m.ended && !m.moving {
				m.moving = true
				all = append(all, move.Sandbox{ID: m.id, Owner: m.Owner(), Settled: m.Settled(), Log: m.Log()})
			}
		}
		s.closed = s.closed || len(all) == 0
	})
	return all
}

// endForLeaving ends attempts because the node is leaving the cluster. It ends each running attempt for which chosen
// returns true.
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
func isSettled(m *attempt) bool  { return m.ended && (m.acked || !m.hasResult) }
func isFinished(m *attempt) bool { return m.done }
