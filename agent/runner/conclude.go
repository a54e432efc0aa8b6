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
	// answerTimeout is how long the removal of a container waits for the result to be
	// committed, because the removal would slow down the machine and so the result.
	answerTimeout = 2 * time.Second
	// quickAnswer is how long the runner waits for the leader before it writes a result to the
	// journal. It waits only if the container could report the same result again.
	quickAnswer = 50 * time.Millisecond
)

// conclude makes sure that the attempt has ended, and returns the result to report, or
// nil if the attempt was abandoned. spooled means that callers may need what only the spool has. A
// repeatable result is not in the journal yet.
//
// After an infrastructure outcome, and after most ends of a sandbox with saved files, the next attempt may follow at once. These are
// never reported before the engine has confirmed the end. Other outcomes are final: after
// confirmTimeout they are reported without the confirmation.
func (r *Runner) conclude(began time.Time, exit runtime.Exit, err error) (result *task.Result, spooled, repeatable bool) {
	result = unlessDamaged(r.life.work, r.cfg.Damage, r.Image(), resultOf(exit, err))
	blameDisk(r.life.work, r.cfg.Disk, began, result)
	if result.Outcome == task.Interrupted {
		r.cfg.Health.AttemptInterrupted()
	}
	if result.Blame != "" && r.container.exists() {
		r.container.state = ended // nothing of the program can run, so the next attempt need not wait for an engine that hangs
	}
	if result.Outcome.Infrastructure() {
		r.container.ensureEnded(r.life.work)
		if r.life.work.Err() != nil {
			result = resultOf(exit, context.Cause(r.life.work)) // it was stopped meanwhile
		}
	}
	if s := &r.assigned.Spec; result.Outcome == task.Paused || (s.Stored.Saved || s.PauseAtDeadline) && result.Outcome != task.Cancelled {
		r.container.ensureEnded(r.life.attempt)
	}
	if !r.life.abandoned() {
		r.container.ensureEndedSoon(r.life.agent)
	}
	release := sync.OnceValue(func() bool { return r.cfg.Lease.Release(r.assigned.ID) })
	// An upload may take long. Nothing runs any more, so the result must not be lost if the lease lapses meanwhile.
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
		result.ImageUser = runtime.Reason(exit.User) // an image may name a very long one
	}
	if spooled = len(result.OnlyOnAgent()) > 0 || r.output.entry.HasWindow(); spooled {
		result.Node, result.OutputAddr = r.cfg.Node, r.cfg.OutputAddr
	}
	// The container can repeat this exit and output for a process that adopts it. Usually the
	// leader answers before the result needs to be written to the journal.
	repeatable = err == nil && exit.Repeatable && result.Outcome != task.Interrupted && !spooled && !result.UsesStore() && len(result.RefusedHosts) == 0
	if !repeatable {
		r.record.writeResult(result)
	}
	r.log.Info("attempt ended", "outcome", result.Outcome, "code", result.ExitCode, "reason", result.Reason, "ran", r.times.Run)
	return result, spooled, repeatable
}

// report sends the result to the leader. It returns when that is committed, or after a
// time limit once the result is in the journal.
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

// await waits for an answer until the timeout or the end of the agent.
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
