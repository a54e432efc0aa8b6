package agent

import (
	"context"
	"fmt"
	"time"

	"ecs/agent/runtime"
)

// waitResult is the result of a container's Wait.
type waitResult struct {
	exit runtime.Exit
	err  error
}

// wait waits until the program has ended, its time limit is reached, or it is stopped or
// abandoned.
func (r *runner) wait() (runtime.Exit, error) {
	ctx, cancel := context.WithCancel(r.base)
	defer cancel()
	ended := make(chan waitResult, 1)
	go func() { // all code below receives from ended
		exit, err := r.container.Wait(ctx)
		ended <- waitResult{exit, err}
	}()
	var limit <-chan time.Time
	if r.spec.Timeouts.Run > 0 {
		timer := time.NewTimer(r.limitLeft())
		defer timer.Stop()
		limit = timer.C
	}
	running := time.NewTimer(r.reportAfter())
	defer running.Stop()
	for {
		select {
		case e := <-ended:
			return e.exit, r.programEnded(e)
		case <-running.C:
			r.endPreemption()
			r.reporter.running(r.attemptID, r.startedAt)
			r.securing.Go(r.entry.Secure) // in case the agent ends, and then the container
		case <-limit:
			if r.entry.Flow() { // the program may have ended long ago, and its last output waited for a reader
				limit = time.After(limitSlack)
				continue
			}
			return r.endProgram(ended, cancel, errRunTime), errRunTime
		case <-r.work.Done():
			why := context.Cause(r.work)
			return r.endProgram(ended, cancel, why), why
		}
	}
}

// reportAfter is runningAfter, but for a program with input it is 0: control nodes send input
// only once they know that the program runs, so its user would wait for that.
func (r *runner) reportAfter() time.Duration {
	if r.spec.OpenStdin {
		return 0
	}
	return runningAfter
}

// limitLeft is how long the program may run before the runner ends it, in case init does
// not do so at the run limit.
func (r *runner) limitLeft() time.Duration {
	left := r.spec.Timeouts.Run + r.spec.Timeouts.AfterStop(0) + limitSlack - time.Since(r.startedAt)
	if r.left != nil {
		left = max(left, drainTimeout) // an adopted program may have ended long ago
	}
	return left
}

// programEnded handles an end that the runner did not cause.
func (r *runner) programEnded(e waitResult) error {
	r.noteTimes(e)
	if e.err != nil {
		return fmt.Errorf("wait for the program: %w", e.err)
	}
	r.confirmedEnd = e.exit.Interrupted == ""
	if e.exit.Lapsed {
		r.lease.lapse(r.attemptID)
		r.abandon(errLapsed)
		return errLapsed
	}
	return nil
}

// noteTimes sets the program's part of the bill. The engine may confirm a start only
// after the program has started, or even ended, and report the end later. No time is
// counted twice.
func (r *runner) noteTimes(e waitResult) {
	asked, now := r.startedAt.Add(-r.timings.Start), time.Now()
	r.timings.Run, r.timings.Output = e.exit.Run, e.exit.Output
	if r.timings.Run <= 0 {
		r.timings.Run = now.Sub(r.startedAt)
	}
	r.endedAt = now
	if began := e.exit.StartedAt; !began.IsZero() {
		r.startedAt = began
		if last := began.Add(r.timings.Run + r.timings.Output); last.After(asked) && last.Before(now) {
			r.endedAt = now.Add(-now.Sub(last))
		}
	}
	r.timings.Start = max(0, min(r.timings.Start, r.endedAt.Sub(asked)-r.timings.Run-r.timings.Output))
}
