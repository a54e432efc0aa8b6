package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ecs/agent/runner"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// The steps of leaving, after Grace, each have a time limit. With DefaultGrace they
	// finish before the unit's TimeoutStopSec. Ending a container may take runner.KillTimeout,
	// and is retried if it fails.
	endTimeout       = runner.LeaveGrace + runner.KillTimeout + 5*time.Second
	flushTimeout     = 5 * time.Second
	goodbyeTimeout   = 3 * time.Second
	removeAllTimeout = 30 * time.Second

	// nameWithin lets `ecsctl leave`, which polls, name the sandboxes that were given up before they are ended.
	nameWithin = time.Second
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

// leave moves sandboxes, ends attempts and containers, and tells the leader.
func (a *Agent) leave(life context.Context, d departure, hangUp func(), offline <-chan struct{}) error {
	ended, flushed := a.vacate(life, d)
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

// vacate ends all attempts, and has the output handed over. Sandboxes are saved meanwhile, so that neither the other
// attempts nor the output wait for them. The errors are those of end.
func (a *Agent) vacate(life context.Context, d departure) (ended, flushed error) {
	p := d.pace()
	a.cfg.Log.Info("leaving", "grace", p.grace)
	a.health.Leave(p.why)
	a.warm.Shut()
	a.receiver.Leave()
	_ = a.supervisor.leave() // the supervisor stops only after life has ended
	grace, endGrace := context.WithTimeout(life, p.grace)
	var sandboxes sync.WaitGroup
	var sandboxesEnded, sandboxesFlushed error
	sandboxes.Go(func() {
		d.await(grace, func(p pace) time.Time { return p.movesBegin })
		a.moveSandboxes(life, d)
		sandboxesEnded, sandboxesFlushed = a.end(life, isSandbox)
	})
	_ = a.supervisor.awaitAll(grace, hasEnded) // the others are ended next
	endGrace()
	ended, flushed = a.end(life, func(m *attempt) bool { return !isSandbox(m) })
	if now := d.pace(); now.why != p.why {
		p = now
		a.health.Leave(p.why)
	}
	a.sender.Run(life, p.left(time.Now()))
	sandboxes.Wait()
	return cmp.Or(ended, sandboxesEnded), cmp.Or(flushed, sandboxesFlushed)
}

// end ends the chosen attempts. The errors say whether some have not ended, and whether the leader has not
// acknowledged some results.
func (a *Agent) end(life context.Context, chosen func(*attempt) bool) (ended, flushed error) {
	a.lease.StopResuming()
	_ = a.supervisor.endForLeaving(chosen)
	ended = a.within(life, endTimeout, func(m *attempt) bool { return !chosen(m) || hasEnded(m) })
	return ended, a.within(life, flushTimeout, func(m *attempt) bool { return !chosen(m) || isSettled(m) })
}

// moveSandboxes returns when each sandbox has been saved or given up.
func (a *Agent) moveSandboxes(life context.Context, d departure) {
	var timing sync.WaitGroup
	defer timing.Wait()
	ctx, cancel := context.WithCancelCause(life)
	defer cancel(nil)
	timing.Go(func() {
		d.await(ctx, func(p pace) time.Time { return p.movesEnd })
		p := d.pace()
		cancel(fmt.Errorf("the %s that its agent had for saving sandboxes were not enough", p.movesEnd.Sub(p.movesBegin).Round(time.Second)))
	})
	for all := a.supervisor.takeSandboxes(); len(all) > 0; all = a.supervisor.takeSandboxes() {
		a.mover.Move(ctx, all, d.pace().patience)
	}
	if d.pace().why == task.LeavingForGood && slices.ContainsFunc(a.mover.Results(), func(r Move) bool { return r.Failure != "" }) {
		_ = wait.Sleep(life, nameWithin)
	}
}

// leader implements move.Mover.Leader.
func (a *Agent) leader() (addr string, silent time.Duration) {
	addr, _, _ = a.session.Leader()
	_, silent = a.lease.State()
	return addr, silent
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
