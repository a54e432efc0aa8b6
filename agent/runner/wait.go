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
	// runningAfter is how long the runner waits before it tells the leader that the program is running. If the program
	// ends sooner, only its result is reported, which saves an entry in the Raft log.
	runningAfter = 500 * time.Millisecond
	// drainTimeout is how long the runner waits for a program's exit status after it has killed the program. After an
	// agent restart, the runner also waits at least this long for the exit status before it enforces the run timeout.
	drainTimeout = 10 * time.Second
	// limitSlack is the extra time that the runner gives ecs-init to end a program that has exceeded its run timeout.
	// After that time, the runner kills the program itself.
	limitSlack = time.Second
	// signalTimeout is the timeout for each try to send the stop signal to a program.
	signalTimeout = 5 * time.Second
)

// waitResult is the result of a container's Wait.
type waitResult struct {
	exit runtime.Exit
	err  error
}

// waiter waits for a running program to end. It ends the program itself if the attempt is stopped or exceeds its run
// timeout. Only the goroutine that calls Runner.Run may use a waiter.
type waiter struct {
	assigned         *Assignment
	cfg              *Config
	log              *slog.Logger
	life             *lifetime
	adopted          *journal.Record // adopted is nil unless the attempt was taken over after an agent restart.
	container        *container
	output           *output
	record           *recorder
	times            *timeline
	resumeBackground func()
}

// wait waits for the program to end, and returns its exit status. If the run timeout passes first, or the attempt is
// stopped or abandoned, wait ends the program and returns the reason as the error.
func (w *waiter) wait() (runtime.Exit, error) {
	ctx, cancel := context.WithCancel(w.life.agent)
	defer cancel()
	exits := make(chan waitResult, 1)
	// This goroutine does not outlive wait, because every path below receives from exits before it returns.
	go func() {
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
			// When a sandbox is paused, the runtime saves its files and kills the container. Report that as a pause,
			// and not as the program's own exit.
			if w.life.saved() {
				err = context.Cause(w.life.work)
			}
			return e.exit, err
		case <-running.C:
			w.resumeBackground()
			w.cfg.Reporter.Running(w.assigned.ID, w.times.startedAt)
			// Until now, short output may have been kept only in memory. Write it to disk, and write further output as
			// it arrives. The output then survives even if the agent and the container both die.
			w.output.securing.Go(w.output.entry.Secure)
		case <-limit:
			// The time limit has passed. But the program may have ended in time, and its last output may just be
			// waiting for a slow client. Flow() stops the output from waiting for clients, and reports whether any was
			// waiting. If so, allow a little more time for the exit status to arrive.
			if w.output.entry.Flow() {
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

// reportAfter returns how long to wait before telling the leader that the program is running. There is no delay in two
// cases:
//   - The program's stdin is open. Control nodes send input only once they know that the program is running.
//   - The task accepts commands. Callers are waiting to send them.
func (w *waiter) reportAfter() time.Duration {
	if w.assigned.Spec.OpenStdin || w.assigned.Spec.Exec {
		return 0
	}
	return runningAfter
}

// limitLeft returns the time until the runner kills the program for exceeding its run timeout. This is only a fallback,
// because ecs-init normally enforces that timeout.
func (w *waiter) limitLeft() time.Duration {
	left := w.assigned.Spec.Timeouts.Run + w.assigned.Spec.Timeouts.AfterStop(0) + limitSlack - time.Since(w.times.startedAt)
	if w.adopted != nil {
		// The program may have ended in time while the agent was down. Allow time to read its exit status, so that it
		// is not reported as timed out.
		left = max(left, drainTimeout)
	}
	return left
}

// programEnded records the end of a program that the runner has not killed. It returns an error if the exit status is
// unknown, or if the program was killed because its lease expired.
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

// endProgram stops or kills the program, and waits for the rest of its output. The parameter why is the reason for
// ending it. giveUp cancels the call of Container.Wait whose result arrives on exits.
func (w *waiter) endProgram(exits <-chan waitResult, giveUp context.CancelFunc, why error) runtime.Exit {
	w.record.writeStop(why, w.life.killAt.Load())
	w.output.entry.Flow()
	e, over := w.awaitStopped(exits, why)
	if errors.Is(why, errLeaving) {
		w.life.abandon(why) // No result is reported, so the leader can run the task on another node.
	}
	if over {
		_ = w.programEnded(e) // The error is ignored, because the reason for the stop decides the outcome.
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

// awaitStopped sends the program its stop signal, and waits until the program ends or its grace period has passed. It
// returns true if the program has ended. If the program is being ended for running too long, awaitStopped returns false
// at once, because ecs-init has already sent the signal and waited.
func (w *waiter) awaitStopped(exits <-chan waitResult, why error) (e waitResult, over bool) {
	killAt := w.life.killAt.Load()
	if killAt == nil || errors.Is(why, errRunTime) {
		return waitResult{}, false
	}
	// If the journal already records a stop, the agent sent the signal before it restarted. The signal is not repeated,
	// because a second signal makes many programs abort their cleanup.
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
