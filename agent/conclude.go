package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

const (
	// killTimeout limits one attempt to end a container. Runtimes have shorter time
	// limits for an engine that does not answer.
	killTimeout = 30 * time.Second
	// confirmTimeout is how long the result of a task that was stopped or exceeded its
	// limit waits for the engine to confirm the end.
	confirmTimeout = 30 * time.Second

	// secureTimeout is how long the end of an attempt waits for its output to be written
	// to disk.
	secureTimeout = time.Second

	// removeTimeout limits one removal, removeFor all retries together. After that the
	// sweeper removes the container.
	removeTimeout = time.Minute
	removeFor     = 10 * time.Minute
	// answerTimeout is how long the removal of a container waits for the result to be
	// committed, because the removal would slow down the machine and so the result.
	answerTimeout = 2 * time.Second
	// quickAnswer is how long a result that its container can repeat waits for the leader
	// before it is written to the journal.
	quickAnswer = 50 * time.Millisecond

	// Retries have pauses that double from the first to the longest.
	firstPause   = 100 * time.Millisecond
	longestPause = 10 * time.Second
)

// sigkilled is the exit code of a program that SIGKILL ended.
const sigkilled = 137

// conclude makes sure that the attempt has ended, and returns the result to report, or
// nil if the attempt was abandoned.
//
// After an infrastructure outcome the leader may place the next attempt at once, so it is
// never reported before the engine has confirmed the end. Other outcomes are final: after
// confirmTimeout they are reported without the confirmation.
func (r *runner) conclude(exit runtime.Exit, err error) *task.Result {
	result := resultOf(exit, err)
	if result.Outcome == task.Interrupted {
		r.health.interrupted()
	}
	if result.Outcome.Infrastructure() {
		r.ensureEnded(r.work)
		if r.work.Err() != nil {
			result = resultOf(exit, context.Cause(r.work)) // it was stopped meanwhile
		}
	}
	if r.life.Err() == nil {
		r.ensureEndedSoon()
	}
	result.Outputs = r.collect(result.Outcome)
	r.entry.KeepFor(r.spec.Retention)
	stdout, stderr := r.entry.Finish()
	if !r.lease.release(r.attemptID) || r.life.Err() != nil {
		r.abandon(errLapsed)
		r.log.Info("attempt abandoned", "why", context.Cause(r.life))
		if r.ensureEnded(r.base) {
			r.forget()
		}
		return nil
	}
	if r.endedAt.IsZero() {
		r.endedAt = time.Now()
	}
	r.describe(result)
	result.Attempt, result.ImageDigest = r.attemptID.Attempt, r.digest
	result.Usage = exit.Usage
	if r.spec.User == "" {
		result.ImageUser = runtime.Reason(exit.User) // an image may name a very long one
	}
	result.Stdout, result.Stderr = stdout, stderr
	if !r.entry.InHead() {
		result.Node, result.OutputAddr = r.node, r.outputAddr
	}
	// The container can repeat such an exit, with output this short. Usually the leader
	// answers before anything needs to be written.
	r.repeatable = err == nil && exit.Repeatable && r.entry.InHead()
	if !r.repeatable {
		r.writeResult(result)
	}
	r.log.Info("attempt ended", "outcome", result.Outcome, "code", result.ExitCode, "reason", result.Reason, "ran", r.timings.Run)
	return result
}

// describe adds the exceeded limit to the reason.
func (r *runner) describe(result *task.Result) {
	switch result.Outcome {
	case task.PullTimedOut:
		result.Reason = fmt.Sprintf("%s: the limit is %s", result.Reason, r.spec.Timeouts.Pull)
	case task.TimedOut:
		result.Reason = fmt.Sprintf("%s of %s", result.Reason, r.spec.Timeouts.Run)
	}
}

// resultOf converts the end of an attempt to its result.
func resultOf(exit runtime.Exit, err error) *task.Result {
	var stop *stopped
	var failure *runtime.Failure
	switch {
	case err == nil:
		return resultOfExit(exit)
	case errors.As(err, &stop) && stop.outcome == task.Exited: // by diskWatch
		if stopExitCode(exit) != nil {
			return resultOfExit(exit) // it had ended by itself
		}
		return &task.Result{Outcome: task.Exited, HasExit: true, ExitCode: sigkilled, Signal: "SIGKILL", Exceeded: task.ExceededDisk, Reason: stop.reason}
	case errors.As(err, &stop):
		return &task.Result{Outcome: stop.outcome, Reason: stop.reason, StopExitCode: stopExitCode(exit)}
	case errors.Is(err, errPullTime):
		return &task.Result{Outcome: task.PullTimedOut, Reason: errPullTime.Error()}
	case errors.Is(err, errRunTime):
		return &task.Result{Outcome: task.TimedOut, Reason: errRunTime.Error()}
	case errors.As(err, &failure):
		reason := failure.Reason
		if reason == "" && failure.Err != nil {
			reason = failure.Err.Error()
		}
		return &task.Result{Outcome: failure.Outcome, Reason: runtime.Reason(reason)}
	}
	return &task.Result{Outcome: task.Interrupted, Reason: runtime.Reason(err.Error())}
}

func resultOfExit(exit runtime.Exit) *task.Result {
	switch {
	case exit.RunLimit:
		return &task.Result{Outcome: task.TimedOut, Reason: errRunTime.Error(), StopExitCode: stopExitCode(exit)}
	case exit.OOMKilled && (exit.Code == sigkilled || exit.Signal == "SIGKILL"):
		return &task.Result{Outcome: task.OOMKilled, HasExit: true, ExitCode: sigkilled, Signal: "SIGKILL",
			Reason: "the program needed more memory than its limit"}
	case exit.Interrupted != "":
		return &task.Result{Outcome: task.Interrupted, Reason: runtime.Reason(exit.Interrupted)}
	}
	result := &task.Result{Outcome: task.Exited, HasExit: true, ExitCode: exit.Code, Signal: exit.Signal}
	if exit.Usage.OOMKills > 0 {
		// The program continued and ended with its own exit code.
		result.Reason = "one of its processes was killed because the container was out of memory"
	}
	return result
}

// ensureEnded ends everything that may still run and reports whether the engine has
// confirmed it. It retries until then or until ctx ends.
func (r *runner) ensureEnded(ctx context.Context) bool {
	if r.unadopted {
		return false
	}
	if r.container == nil || r.confirmedEnd {
		return true
	}
	if r.life.Err() == nil { // the output of an abandoned attempt is not needed
		r.secure()
	}
	for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, longestPause) {
		err := r.endContainer(ctx)
		if err == nil {
			r.confirmedEnd = true
			return true
		}
		count(r.metrics, metricKillFailures, 1)
		r.log.Warn("could not end a container, retrying", "err", err)
		sleep(ctx, pause)
	}
	return false
}

// secure writes the output to disk, before the container that also has it is ended.
func (r *runner) secure() {
	done := make(chan struct{})
	r.securing.Go(func() { defer close(done); r.entry.Secure() })
	patience := time.NewTimer(secureTimeout)
	defer patience.Stop()
	select {
	case <-done:
	case <-patience.C:
	}
}

// ensureEndedSoon does the same for at most confirmTimeout in total over all calls.
func (r *runner) ensureEndedSoon() {
	if r.confirmUntil.IsZero() {
		r.confirmUntil = time.Now().Add(confirmTimeout)
	}
	ctx, cancel := context.WithDeadline(r.base, r.confirmUntil)
	defer cancel()
	r.ensureEnded(ctx)
}

// endContainer ends the container. If the engine may still start the program, killing is
// not enough, and the container is removed.
func (r *runner) endContainer(ctx context.Context) error {
	if r.maybeStarted {
		return r.remove(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	return r.container.Kill(ctx)
}

func (r *runner) remove(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if err := r.container.Remove(ctx); err != nil {
		return err
	}
	r.removed = true
	return nil
}

// report sends the result to the leader. It returns when that is committed, or after a
// time limit once the result is in the journal.
func (r *runner) report(result *task.Result) {
	answered := r.reporter.finished(r.attemptID, r.startedAt, result, r.timings, r.endedAt)
	if r.await(answered, quickAnswer) {
		return
	}
	if r.repeatable {
		r.writeResult(result)
	}
	if r.container != nil && !r.removed {
		r.await(answered, answerTimeout)
	}
}

// await waits for an answer until the timeout or the end of the agent.
func (r *runner) await(answered <-chan struct{}, timeout time.Duration) bool {
	wait := time.NewTimer(timeout)
	defer wait.Stop()
	select {
	case <-answered:
		return true
	case <-wait.C:
	case <-r.base.Done():
	}
	return false
}

// clean removes the container, which has used that many bytes of memory.
func (r *runner) clean(memory int64) {
	if r.container == nil || r.removed {
		return
	}
	r.endPreemption()
	if r.work.Err() == nil && r.confirmedEnd { // not one that was stopped, for example because it fills the disk
		r.burst.await(r.base, memory)
	}
	ctx, cancel := context.WithTimeout(r.base, removeFor)
	defer cancel()
	for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, longestPause) {
		err := r.removeInTurn(ctx)
		if err == nil {
			return
		}
		count(r.metrics, metricRemoveFailures, 1)
		r.log.Warn("could not remove a container, retrying", "err", err)
		sleep(ctx, pause)
	}
	r.maybeLeft = true
	r.log.Error("could not remove a container; the sweeper will")
}

// removeInTurn limits the number of simultaneous removals to cap(removing), so that a
// slow engine still has time for running containers.
func (r *runner) removeInTurn(ctx context.Context) error {
	select {
	case r.removing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-r.removing }()
	return r.remove(ctx)
}

func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
