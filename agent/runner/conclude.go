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
	// answerTimeout is the longest time that the runner waits for the leader to commit a result before it removes the
	// container. The runner waits because a removal slows down the machine, which would delay the result.
	answerTimeout = 2 * time.Second
	// quickAnswer is how long the runner waits for the leader to acknowledge a result before it saves the result on the
	// node's disk. A quick acknowledgement makes that write unnecessary. The runner takes this risk only if the
	// container could report the result again after a crash of the agent.
	quickAnswer = 50 * time.Millisecond
)

// conclude makes sure that the attempt has ended. It returns the result to report, or nil if the attempt was abandoned.
// spooled is true if clients may need output that exists only in the spool, the node's on-disk store of output.
// repeatable is true if the container can report the result again, in which case the result is not saved on disk yet.
//
// After some outcomes, the task's next attempt may start at once. This is true of infrastructure failures, and of most
// outcomes of a sandbox with saved files. Two attempts must not run at the same time, so conclude returns such an
// outcome only after Docker has confirmed that the container has ended. For the other outcomes, which are final, it
// waits at most confirmTimeout for that confirmation.
func (r *Runner) conclude(began time.Time, exit runtime.Exit, err error) (result *task.Result, spooled, repeatable bool) {
	result = unlessDamaged(r.life.work, r.cfg.Damage, r.Image(), resultOf(exit, err))
	blameDisk(r.life.work, r.cfg.Disk, began, result)
	if result.Outcome == task.Interrupted {
		r.cfg.Health.AttemptInterrupted()
	}
	if result.Blame != "" && r.container.exists() {
		// A blame is set only if the program has not started and never will. The container can therefore count as ended
		// without a confirmation from Docker, which may be hanging.
		r.container.state = ended
	}
	if result.Outcome.Infrastructure() {
		r.container.ensureEnded(r.life.work)
		if r.life.work.Err() != nil {
			// The attempt was stopped while the runner waited for the container to end, so the stop decides the
			// outcome.
			result = resultOf(exit, context.Cause(r.life.work))
		}
	}
	if s := &r.assigned.Spec; result.Outcome == task.Paused || (s.Stored.Saved || s.PauseAtDeadline) && result.Outcome != task.Cancelled {
		r.container.ensureEnded(r.life.attempt)
	}
	if !r.life.abandoned() {
		r.container.ensureEndedSoon(r.life.agent)
	}
	release := sync.OnceValue(func() bool { return r.cfg.Lease.Release(r.assigned.ID) })
	// An attempt is abandoned when its lease ends, which happens if the node loses contact with the leader for too
	// long. The program has already ended, and its result must survive a long upload. The attempt is therefore removed
	// from the lease before the upload.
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
		result.ImageUser = runtime.Reason(exit.User) // runtime.Reason truncates the user name, which may be very long.
	}
	if spooled = len(result.OnlyOnAgent()) > 0 || r.output.entry.HasWindow(); spooled {
		result.Node, result.OutputAddr = r.cfg.Node, r.cfg.OutputAddr
	}
	// A result is repeatable if the container can report the same exit status and output to a restarted agent. Such a
	// result is not saved on disk yet, because the leader usually acknowledges it so soon that the write is
	// unnecessary.
	repeatable = err == nil && exit.Repeatable && result.Outcome != task.Interrupted && !spooled && !result.UsesStore() && len(result.RefusedHosts) == 0
	if !repeatable {
		r.record.writeResult(result)
	}
	r.log.Info("attempt ended", "outcome", result.Outcome, "code", result.ExitCode, "reason", result.Reason, "ran", r.times.Run)
	return result, spooled, repeatable
}

// report sends the result to the leader, and waits until the leader has committed it. If the commit takes too long,
// report returns without it. The result has then been saved on the node's disk, so it survives a restart of the agent.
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

// await waits for the leader's response, which the channel answered signals. It returns false if the timeout passes or
// the agent stops first.
func (r *Runner) await(answered <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-answered:
		return true
	case <-time.After(timeout):
	case <-r.life.agent.Done():
	}
	return false
}

// forget deletes the stored output and the on-disk record of an abandoned attempt whose container has ended.
func (r *Runner) forget() {
	r.cfg.Spool.Release(r.assigned.ID)
	if r.record.exists() {
		r.cfg.Lease.Save()
		r.cfg.Journal.Remove(r.assigned.ID)
	}
}
