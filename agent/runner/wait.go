package runner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"ecs/agent/journal"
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

// waiter waits for the end of a program that runs, and brings that end about if the attempt is stopped
// or exceeds its time limit. It belongs to the runner's goroutine.
type waiter struct {
	assigned         *Assignment
	cfg              *Config
	log              *slog.Logger
	life             *lifetime
	adopted          *journal.Record // see Runner
	container        *container
	output           *output
	record           *recorder
	times            *timeline
	resumeBackground func()
}

// wait waits until the program has ended, its time limit is reached, or it is stopped or
// abandoned.
func (w *waiter) wait() (runtime.Exit, error) {
	ctx, cancel := context.WithCancel(w.life.agent)
	defer cancel()
	exits := make(chan waitResult, 1)
	go func() { // all code below receives from exits
		exit, err := w.container.handle.Wait(ctx)
		exits <- waitResult{exit, err}
	}()
	var limit <-chan time.Time
	if w.assigned.Spec.Timeouts.Run > 0 {
		timer := time.NewTimer(w.limitLeft())
		defer timer.Stop()
		limit = timer.C
	}
	running := time.NewTimer(w.reportAfter())
	defer running.Stop()
	for {
		select {
		case e := <-exits:
			err := w.programEnded(e)
			if w.life.saved() { // the runtime has killed it
				err = context.Cause(w.life.work)
			}
			return e.exit, err
		case <-running.C:
			w.resumeBackground()
			w.cfg.Reporter.Running(w.assigned.ID, w.times.startedAt)
			w.output.securing.Go(w.output.entry.Secure) // the output then survives the loss of both agent and container
		case <-limit:
			if w.output.entry.Flow() { // the program may have ended long ago, and its last output waited for a reader
				limit = time.After(limitSlack)
				continue
			}
			return w.endProgram(exits, cancel, errRunTime), errRunTime
		case <-w.life.work.Done():
			why := context.Cause(w.life.work)
			return w.endProgram(exits, cancel, why), why
		}
	}
}

// reportAfter returns how long the program runs before the leader is told so. A program with input
// is reported at once, because control nodes send input only when they know that it runs. So is one that
// accepts commands, for which callers wait.
func (w *waiter) reportAfter() time.Duration {
	if w.assigned.Spec.OpenStdin || w.assigned.Spec.Exec {
		return 0
	}
	return runningAfter
}

// limitLeft is how long the program may run before the runner ends it, in case init does
// not do so at the run limit.
func (w *waiter) limitLeft() time.Duration {
	left := w.assigned.Spec.Timeouts.Run + w.assigned.Spec.Timeouts.AfterStop(0) + limitSlack - time.Since(w.times.startedAt)
	if w.adopted != nil {
		left = max(left, drainTimeout) // an adopted program may have ended long ago
	}
	return left
}

// programEnded handles an end that the runner did not cause.
func (w *waiter) programEnded(e waitResult) error {
	w.times.noteExit(e.exit)
	if e.err != nil {
		return fmt.Errorf("wait for the program: %w", e.err)
	}
	if e.exit.Interrupted == "" {
		w.container.state = ended
	}
	if e.exit.LeaseExpired {
		w.cfg.Lease.Lapse(w.assigned.ID)
		w.life.abandon(lease.ErrLapsed)
		return lease.ErrLapsed
	}
	return nil
}

// endProgram ends the program and waits for the rest of its output.
func (w *waiter) endProgram(exits <-chan waitResult, giveUp context.CancelFunc, why error) runtime.Exit {
	w.record.writeStop(why, w.life.killAt.Load())
	w.output.entry.Flow()
	e, over := w.awaitStopped(exits, why)
	if errors.Is(why, errLeaving) {
		w.life.abandon(why) // the task is run elsewhere
	}
	if over {
		_ = w.programEnded(e) // the attempt has its outcome
		w.container.ensureEndedSoon(w.life.agent)
		return e.exit
	}
	w.container.ensureEndedSoon(w.life.agent)
	if w.container.state != ended {
		giveUp()
	}
	select {
	case e = <-exits:
	case <-time.After(drainTimeout):
		giveUp()
		e = <-exits
	case <-w.life.attempt.Done():
		giveUp() // the output of an abandoned attempt is not needed
		e = <-exits
	}
	w.times.noteExit(e.exit)
	return e.exit
}

// awaitStopped sends the program its stop signal, and waits until it ends or its grace
// period is over. At its run limit init has done that already.
func (w *waiter) awaitStopped(exits <-chan waitResult, why error) (e waitResult, over bool) {
	killAt := w.life.killAt.Load()
	if killAt == nil || errors.Is(why, errRunTime) {
		return waitResult{}, false
	}
	// An earlier process has sent the signal right after it had written its record. A second
	// signal makes many programs abort their clean-up.
	sent := w.adopted != nil && w.adopted.Stop != nil
	pauses := retryPauses()
	limit, again := time.NewTimer(time.Until(*killAt)), time.NewTimer(0)
	defer limit.Stop()
	defer again.Stop()
	for time.Until(*w.life.killAt.Load()) > 0 {
		select {
		case e := <-exits:
			return e, true
		case <-again.C:
			if !sent && !w.sendStop() {
				again.Reset(pauses.Next())
			}
		case <-w.life.hastened:
			limit.Reset(time.Until(*w.life.killAt.Load()))
		case <-limit.C:
		case <-w.life.attempt.Done():
			return waitResult{}, false
		}
	}
	return waitResult{}, false
}

func (w *waiter) sendStop() bool {
	ctx, cancel := context.WithTimeout(w.life.attempt, signalTimeout)
	defer cancel()
	if err := w.container.handle.Stop(ctx); err != nil {
		w.log.Warn("could not send the stop signal, retrying", "err", err)
		return false
	}
	return true
}
