package runner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/agent/lease"
	"ecs/agent/runtime"
)

const (
	// runningAfter is how long a program runs before the leader is told so. For a shorter
	// program that saves a log entry.
	runningAfter = 500 * time.Millisecond
	// drainTimeout is how long the runtime may take to report the end of a killed program.
	drainTimeout = 10 * time.Second
	// limitSlack is how much later than init the runner kills a program at its run limit.
	limitSlack = time.Second
	// signalTimeout limits one try to send a stop signal.
	signalTimeout = 5 * time.Second
)

// waitResult is the result of a container's Wait.
type waitResult struct {
	exit runtime.Exit
	err  error
}

// wait waits until the program has ended, its time limit is reached, or it is stopped or
// abandoned.
func (r *Runner) wait() (runtime.Exit, error) {
	ctx, cancel := context.WithCancel(r.life.agent)
	defer cancel()
	exits := make(chan waitResult, 1)
	go func() { // all code below receives from exits
		exit, err := r.container.handle.Wait(ctx)
		exits <- waitResult{exit, err}
	}()
	var limit <-chan time.Time
	if r.assigned.Spec.Timeouts.Run > 0 {
		timer := time.NewTimer(r.limitLeft())
		defer timer.Stop()
		limit = timer.C
	}
	running := time.NewTimer(r.reportAfter())
	defer running.Stop()
	for {
		select {
		case e := <-exits:
			err := r.programEnded(e)
			if r.Saved() { // the runtime has killed it
				err = context.Cause(r.life.work)
			}
			return e.exit, err
		case <-running.C:
			r.endPreemption()
			r.cfg.Reporter.Running(r.assigned.ID, r.times.startedAt)
			r.securing.Go(r.entry.Secure) // the output then survives the loss of both agent and container
		case <-limit:
			if r.entry.Flow() { // the program may have ended long ago, and its last output waited for a reader
				limit = time.After(limitSlack)
				continue
			}
			return r.endProgram(exits, cancel, errRunTime), errRunTime
		case <-r.life.work.Done():
			why := context.Cause(r.life.work)
			return r.endProgram(exits, cancel, why), why
		}
	}
}

// reportAfter returns how long the program runs before the leader is told so. A program with input
// is reported at once, because control nodes send input only when they know that it runs. So is one that
// accepts commands, for which callers wait.
func (r *Runner) reportAfter() time.Duration {
	if r.assigned.Spec.OpenStdin || r.assigned.Spec.Exec {
		return 0
	}
	return runningAfter
}

// limitLeft is how long the program may run before the runner ends it, in case init does
// not do so at the run limit.
func (r *Runner) limitLeft() time.Duration {
	left := r.assigned.Spec.Timeouts.Run + r.assigned.Spec.Timeouts.AfterStop(0) + limitSlack - time.Since(r.times.startedAt)
	if r.left != nil {
		left = max(left, drainTimeout) // an adopted program may have ended long ago
	}
	return left
}

// programEnded handles an end that the runner did not cause.
func (r *Runner) programEnded(e waitResult) error {
	r.times.noteExit(e.exit)
	if e.err != nil {
		return fmt.Errorf("wait for the program: %w", e.err)
	}
	if e.exit.Interrupted == "" {
		r.container.state = ended
	}
	if e.exit.Lapsed {
		r.cfg.Lease.Lapse(r.assigned.ID)
		r.life.abandon(lease.ErrLapsed)
		return lease.ErrLapsed
	}
	return nil
}

// endProgram ends the program and waits for the rest of its output.
func (r *Runner) endProgram(exits <-chan waitResult, giveUp context.CancelFunc, why error) runtime.Exit {
	r.record.writeStop(why, r.life.killAt.Load())
	r.entry.Flow()
	e, over := r.awaitStopped(exits, why)
	if errors.Is(why, errLeaving) {
		r.life.abandon(why) // the task is run elsewhere
	}
	if over {
		_ = r.programEnded(e) // the attempt has its outcome
		r.container.ensureEndedSoon(r.life.agent)
		return e.exit
	}
	r.container.ensureEndedSoon(r.life.agent)
	if r.container.state != ended {
		giveUp()
	}
	drain := time.NewTimer(drainTimeout)
	defer drain.Stop()
	select {
	case e = <-exits:
	case <-drain.C:
		giveUp()
		e = <-exits
	case <-r.life.attempt.Done():
		giveUp() // the output of an abandoned attempt is not needed
		e = <-exits
	}
	r.times.noteExit(e.exit)
	return e.exit
}

// awaitStopped sends the program its stop signal, and waits until it ends or its grace
// period is over. At its run limit init has done that already.
func (r *Runner) awaitStopped(exits <-chan waitResult, why error) (e waitResult, over bool) {
	killAt := r.life.killAt.Load()
	if killAt == nil || errors.Is(why, errRunTime) {
		return waitResult{}, false
	}
	// An earlier process has sent the signal right after it had written its record. A second
	// signal makes many programs abort their clean-up.
	sent := r.left != nil && r.left.Stop != nil
	pauses := retryPauses()
	limit, again := time.NewTimer(time.Until(*killAt)), time.NewTimer(0)
	defer limit.Stop()
	defer again.Stop()
	for time.Until(*r.life.killAt.Load()) > 0 {
		select {
		case e := <-exits:
			return e, true
		case <-again.C:
			if !sent && !r.sendStop() {
				again.Reset(pauses.Next())
			}
		case <-r.life.hastened:
			limit.Reset(time.Until(*r.life.killAt.Load()))
		case <-limit.C:
		case <-r.life.attempt.Done():
			return waitResult{}, false
		}
	}
	return waitResult{}, false
}

func (r *Runner) sendStop() bool {
	ctx, cancel := context.WithTimeout(r.life.attempt, signalTimeout)
	defer cancel()
	if err := r.container.handle.Stop(ctx); err != nil {
		r.log.Warn("could not send the stop signal, retrying", "err", err)
		return false
	}
	return true
}
