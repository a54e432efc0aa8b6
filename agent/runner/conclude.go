package runner

import (
	"context"
	"sync"
	"time"

	"ecs/agent/disk"
	"ecs/agent/lease"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

const (
	// ackTimeout is how long the runner waits for the leader to acknowledge an attempt's result, before it removes the
	// container anyway. The runner waits because a removal slows down the machine, and would delay the delivery of the
	// result.
	ackTimeout = 2 * time.Second
	// resultWriteDelay is how long the runner waits before it writes a result to the journal on disk. If the leader
	// acknowledges the result within that time, the write is skipped. The delay applies only to a result that a
	// restarted agent could read from the container again.
	resultWriteDelay = 50 * time.Millisecond
)

// conclude makes sure that the attempt has ended, and builds its result. It returns three values:
//
//   - The result is nil if it must not be reported, for example because the attempt's lease has expired.
//   - spooled is true if clients may need output that exists only on the node's disk.
//   - repeatable is true if a restarted agent could read the same result from the container. If it is false,
//     conclude saves the result in the journal on the node's disk.
//
// conclude normally waits at most confirmTimeout for Docker to confirm that the container has ended. That limit does
// not apply in the following cases, because another attempt may follow and two attempts of a task must never run at
// once:
//
//   - The outcome is an infrastructure failure or a pause.
//   - The task is a sandbox that can resume from saved files, and it was not cancelled.
func (r *Runner) conclude(began time.Time, exit runtime.Exit, err error) (result *task.Result, spooled, repeatable bool) {
	// The exit is timed here, because collecting the output files can take long.
	failure := disk.Failure{StartedAt: began, ExitedAt: time.Now()}
	// A request to stop does not end the search for the cause of a failure. For example, the agent evicts a program that
	// fills the disk, and such a program has often failed by itself just before.
	diagnosis, endDiagnosis := afterGrace(r.life.attempt, r.life.staying, LeaveGrace)
	defer endDiagnosis()
	result = unlessDamaged(diagnosis, r.cfg.Damage, r.Image(), resultOf(exit, err))
	blameDisk(r.life.work, r.cfg.Disk, began, err, result)
	if result.Outcome == task.Interrupted {
		r.cfg.Health.AttemptInterrupted()
	}
	if result.Blame != "" && r.container.exists() {
		// The program has not started and never will, because only a failed start sets result.Blame. The container can
		// therefore count as ended without a confirmation from Docker, which may be hanging.
		r.container.state = ended
	}
	if result.Outcome.Infrastructure() {
		// An eviction does not end this wait, because another attempt still follows.
		r.container.ensureEnded(r.life.wanted)
		if why := context.Cause(r.life.wanted); why != nil {
			// The attempt was told to stop while the runner waited for the container to end. The reason for that stop
			// replaces the infrastructure failure as the outcome.
			result = resultOf(exit, why)
		}
	}
	if s := &r.assigned.Spec; result.Outcome == task.Paused || (s.Stored.Saved || s.PauseAtDeadline) && result.Outcome != task.Cancelled {
		r.container.ensureEnded(r.life.attempt)
	}
	if !r.life.abandoned() {
		r.container.ensureEndedSoon(r.life.agent)
	}
	release := sync.OnceValue(func() bool { return r.cfg.Lease.Release(r.assigned.ID) })
	// The program has ended, so the attempt needs no lease any more. Release the lease before the upload to the object
	// store, which can take long. Otherwise, losing contact with the leader during the upload would make the lease
	// expire, and the result would be discarded.
	if r.upload != nil && !release() {
		r.life.abandon(lease.ErrLapsed)
	}
	result.Outputs = r.collection.collect(result.Outcome, r.upload)
	result.Usage = exit.Usage
	mayRetry := r.assigned.Spec.MayRetry(result)
	r.setRetention(mayRetry)
	result.Stdout, result.Stderr = r.output.entry.Finish()
	describeLimit(result, r.assigned.Spec.Timeouts)
	explainByDisk(diagnosis, r.cfg.Disk, &r.assigned, failure, result)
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
	result.RefusedHosts, result.ArgsDropped = r.hosts.Refused(), exit.ArgsDropped
	if r.assigned.Spec.User == "" {
		result.ImageUser = runtime.Reason(exit.User) // Reason is used only to truncate an overlong user name.
	}
	spooled = len(result.OnlyOnAgent()) > 0 || r.output.entry.HasWindow() || mayRetry && result.AsEarlier().OnlyOnAgent()
	if spooled {
		result.Node, result.OutputAddr = r.cfg.Node, r.cfg.OutputAddr
	}
	// A result is repeatable if a restarted agent could read the same exit status and output from the container again.
	// Any other result is saved to the journal on disk right away. Runner.report saves a repeatable result later, and
	// only if the leader is slow to acknowledge it.
	repeatable = err == nil && exit.Repeatable && result.Outcome != task.Interrupted && !spooled && !result.UsesStore() && len(result.RefusedHosts) == 0
	if !repeatable {
		r.record.writeResult(result)
	}
	r.log.Info("attempt ended", "outcome", result.Outcome, "code", result.ExitCode, "reason", result.Reason, "ran", r.times.Run)
	return result, spooled, repeatable
}

// setRetention sets how long the attempt's output stays on the node's disk.
//
// A stdout or stderr of up to 8 KiB is normally stored only in the task's record on the control nodes. A retry would
// replace it there. So if the task may be retried, even such short output is written to disk, and uploaded if there is
// an object store.
func (r *Runner) setRetention(mayRetry bool) {
	spec := &r.assigned.Spec
	if spec.Awaited && !spec.RetentionAsked {
		r.output.entry.KeepAsAwaited()
	}
	if !mayRetry {
		r.output.entry.KeepFor(spec.Retention)
		return
	}
	// The retention period begins only when the task's last attempt has ended, so add the time that retries may take.
	r.output.entry.KeepFor(spec.RetriesWithin() + spec.Retention)
	r.output.entry.KeepAsEarlier()
	if r.upload != nil {
		r.upload.IncludeShortStreams()
	}
}

// report sends the result to the leader, and waits for a limited time until the leader has committed it. When report
// returns, the result is either committed or saved on the node's disk. Either way it survives a restart of the agent.
func (r *Runner) report(result *task.Result, repeatable bool) {
	acked := r.cfg.Reporter.Finished(r.assigned.ID, r.times.startedAt, result, r.times.Timings, r.times.endedAt)
	if r.awaitAck(acked, resultWriteDelay) {
		return
	}
	if repeatable {
		r.record.writeResult(result)
	}
	if r.container.exists() {
		r.awaitAck(acked, ackTimeout)
	}
}

// awaitAck waits until the leader acknowledges the result. It returns false if the timeout passes or the agent stops
// first.
func (r *Runner) awaitAck(acked <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-acked:
		return true
	case <-time.After(timeout):
	case <-r.life.agent.Done():
	}
	return false
}

// forget deletes an attempt's output and record from the node's disk. It is for an attempt whose container has ended
// and whose result will not be reported to the leader.
func (r *Runner) forget() {
	r.cfg.Spool.Release(r.assigned.ID)
	if r.record.exists() {
		r.cfg.Lease.Save()
		r.cfg.Journal.Remove(r.assigned.ID)
	}
}
