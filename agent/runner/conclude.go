package runner

import (
	"context"
	"sync"
	"time"

	"ecs/agent/lease"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

const (
	// answerTimeout is how long the runner delays the removal of a container while it waits for the result to be
	// committed. The removal would slow down the machine, and so delay the result.
	answerTimeout = 2 * time.Second
	// quickAnswer is how long the runner waits for the leader's acknowledgement before it writes a result to the
	// journal. The write is delayed only if the container could report the same result again.
	quickAnswer = 50 * time.Millisecond
)

// conclude makes sure that the attempt has ended. It returns the result to report, or nil if the attempt was abandoned.
// spooled means that callers may need output that exists only in the spool. repeatable means that the container can
// report the result again, so the result has not been written to the journal yet.
//
// The next attempt may follow at once after an infrastructure outcome, and after most outcomes of a sandbox with saved
// files. Such outcomes are therefore never reported before the engine has confirmed that the container has ended. Other
// outcomes are final, so they are reported after confirmTimeout even without that confirmation.
func (r *Runner) conclude(began time.Time, exit runtime.Exit, err error) (result *task.Result, spooled, repeatable bool) {
	result = unlessDamaged(r.life.work, r.cfg.Damage, r.Image(), resultOf(exit, err))
	blameDisk(r.life.work, r.cfg.Disk, began, result)
	if result.Outcome == task.Interrupted {
		r.cfg.Health.AttemptInterrupted()
	}
	if result.Blame != "" && r.container.exists() {
		// The program can never start, so the next attempt need not wait for a confirmation from an engine that may
		// hang.
		r.container.state = ended
	}
	if result.Outcome.Infrastructure() {
		r.container.ensureEnded(r.life.work)
		if r.life.work.Err() != nil {
			result = resultOf(exit, context.Cause(r.life.work)) // The attempt was stopped during the wait.
		}
	}
	if s := &r.assigned.Spec; result.Outcome == task.Paused || (s.Stored.Saved || s.PauseAtDeadline) && result.Outcome != task.Cancelled {
		r.container.ensureEnded(r.life.attempt)
	}
	if !r.life.abandoned() {
		r.container.ensureEndedSoon(r.life.agent)
	}
	release := sync.OnceValue(func() bool { return r.cfg.Lease.Release(r.assigned.ID) })
	// An upload may take a long time, so the attempt is released from the lease first. The program has ended, and its
	// result must not be lost if the lease lapses during the upload.
	if r.upload != nil && !release() {
		r.life.abandon(lease.ErrLapsed)
	}
	result.Outputs = r.collection.collect(result.Outcome, r.upload)
	r.output.entry.KeepFor(r.assigned.Spec.Retention)
	result.Stdout, result.Stderr = r.output.entry.Finish()
	describeLimit(result, r.assigned.Spec.Timeouts)
	explainByDisk(r.life.work, r.cfg.Disk, &r.assigned, began, result)
	if r.upload != nil && !r.life.abandoned() {
		r.upload.finish(result)
	}
	if !release() || r.life.abandoned() {
		r.life.abandon(lease.ErrLapsed)
		r.log.Info("attempt abandoned", "why", context.Cause(r.life.attempt))
		if r.container.ensureEnded(r.life.agent) {
			r.forget()
		}
		return nil, false, false
	}
	if r.times.endedAt.IsZero() {
		r.times.endedAt = time.Now()
	}
	result.Attempt, result.ImageDigest = r.assigned.ID.Attempt, r.record.base.Digest
	result.Usage, result.RefusedHosts, result.ArgsDropped = exit.Usage, r.hosts.Refused(), exit.ArgsDropped
	if r.assigned.Spec.User == "" {
		result.ImageUser = runtime.Reason(exit.User) // Reason truncates the name, which may be very long.
	}
	if spooled = len(result.OnlyOnAgent()) > 0 || r.output.entry.HasWindow(); spooled {
		result.Node, result.OutputAddr = r.cfg.Node, r.cfg.OutputAddr
	}
	// A result is repeatable if the container can report the same exit and output to a process that adopts it. Such a
	// result is not written to the journal yet, because the leader usually acknowledges it before that is needed.
	repeatable = err == nil && exit.Repeatable && result.Outcome != task.Interrupted && !spooled && !result.UsesStore() && len(result.RefusedHosts) == 0
	if !repeatable {
		r.record.writeResult(result)
	}
	r.log.Info("attempt ended", "outcome", result.Outcome, "code", result.ExitCode, "reason", result.Reason, "ran", r.times.Run)
	return result, spooled, repeatable
}

// report sends the result to the leader, and returns when the leader has committed it. If the commit takes too long,
// report returns earlier, but only after the result is in the journal.
func (r *Runner) report(result *task.Result, repeatable bool) {
	answered := r.cfg.Reporter.Finished(r.assigned.ID, r.times.startedAt, result, r.times.Timings, r.times.endedAt)
	if r.await(answered, quickAnswer) {
		return
	}
	if repeatable {
		r.record.writeResult(result)
	}
	if r.container.exists() {
		r.await(answered, answerTimeout)
	}
}

// await reports whether the leader responds before the timeout passes and before the agent stops.
func (r *Runner) await(answered <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-answered:
		return true
	case <-time.After(timeout):
	case <-r.life.agent.Done():
	}
	return false
}

// forget deletes the data of an abandoned attempt that has ended.
func (r *Runner) forget() {
	r.cfg.Spool.Release(r.assigned.ID)
	if r.record.exists() {
		r.cfg.Lease.Save()
		r.cfg.Journal.Remove(r.assigned.ID)
	}
}
