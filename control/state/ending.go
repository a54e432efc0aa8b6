package state

import (
	"cmp"
	"fmt"
	"slices"

	"ecs/internal/task"
)

// endAttempt returns a copy of the task with its live attempt ended. The caller decides
// how the task continues.
func (c *change) endAttempt(t *task.Task, o task.Outcome, reason string, used task.Usage) *task.Task {
	c.countAttempt(t, used)
	next := *t
	next.Attempts = slices.Clone(t.Attempts)
	live := next.Live()
	live.Outcome = o
	live.Reason = reason
	live.EndedAt = c.now
	return &next
}

// loseAttempt ends the live attempt of a task whose node is lost. The task goes back to
// the queue or ends.
func (c *change) loseAttempt(t *task.Task, reason string) *task.Task {
	reason = c.lossReason(t, reason)
	next := c.endAttempt(t, task.NodeLost, reason, task.Usage{})
	result := task.Result{Outcome: task.NodeLost, Reason: reason, Attempt: next.LastAttempt()}
	if !c.retry(next, &result) {
		c.finish(next, finalResult(next, result))
	}
	c.put(t, next)
	return next
}

// retry makes a task whose attempt has ended pending again, if its retry limits allow it.
// An at-most-once task is never retried: its attempt may have started even if no start
// was reported. After the first lost attempt the task is queued at once, because its old
// node is avoided. After further lost attempts, and after a failed program, it backs off.
// Attempts that ended because their agent left the cluster, or because the object store failed,
// don't count against the limits. An item of a batch with a rate also waits for its turn.
func (c *change) retry(t *task.Task, r *task.Result) bool {
	if t.Saved != nil {
		return c.continueSaved(t, r)
	}
	if t.Recovery == task.RecoverySought && t.StopAs == "" && t.RunsOnce() {
		t.State = task.Pending // it is never placed, but another agent may claim it until its lease has passed
		return true
	}
	if t.StopAs != "" || t.Spec.Delivery == task.AtMostOnce || c.inHaltedBatch(t) {
		return false
	}
	lost, failed := t.Failures()
	if c.logVersion >= logVersionFreeMoves {
		lost -= t.Moved()
	}
	if c.logVersion >= LogVersionWholeBatches {
		lost -= t.StoreWaits()
	}
	switch {
	case r.Outcome.Infrastructure():
		if lost > t.Spec.InfrastructureRetries {
			return false
		}
		if c.logVersion >= logVersionBackOffLost {
			c.backOffLost(t, lost)
		}
	case !t.Spec.ProgramFailed(r) || failed > t.Spec.ProgramRetries:
		return false
	default:
		at := c.now.Add(t.Spec.Pause(t.ID, failed))
		if t.Overdue(at) {
			return false // this attempt's result is more useful than "over its total limit"
		}
		last := &t.Attempts[len(t.Attempts)-1]
		last.ExitCode, last.HasExit, last.RetryAt = r.ExitCode, r.HasExit, at
		t.BackingOff = true
	}
	if !t.BackingOff {
		c.awaitTurn(t)
	}
	t.State = task.Pending // it keeps its place in the queue
	return true
}

// backOffLost makes a task back off after repeated lost attempts, unless its total limit
// leaves no time for that.
func (c *change) backOffLost(t *task.Task, lost int) {
	at := c.now.Add(t.Spec.InfrastructurePause(t.ID, lost))
	if at.After(c.now) && !t.Overdue(at) {
		t.Attempts[len(t.Attempts)-1].RetryAt = at
		t.BackingOff = true
	}
}

// finalResult returns the task's result, given how its last attempt ended. A task that
// was asked to stop ends as requested, unless its program had ended by itself before the
// request reached it.
func finalResult(t *task.Task, r task.Result) task.Result {
	switch r.Outcome {
	case task.Exited, task.OOMKilled, task.TimedOut:
		return r
	}
	switch {
	case t.StopAs == "":
		lost, _ := t.Failures()
		if r.Outcome.Infrastructure() && t.Spec.Delivery != task.AtMostOnce && lost > 1 {
			number := len(t.Attempts)
			if t.Batch != "" { // an item may no longer list its first attempts
				number = t.LastAttempt()
			}
			r.Reason = fmt.Sprintf("%s (attempt %d, the last that its retries allow)", r.Reason, number)
		}
	case t.StopAs == r.Outcome:
		r.Reason = cmp.Or(t.StopReason, r.Reason, stopReason(t, t.StopAs))
	default:
		r.Outcome, r.Reason = t.StopAs, cmp.Or(t.StopReason, stopReason(t, t.StopAs))
	}
	return r
}

// finish sets the task's only result, and removes from its spec what only attempts need.
func (c *change) finish(t *task.Task, r task.Result) {
	t.State = task.Finished
	t.BackingOff, t.Recovery = false, ""
	t.Hold = task.Hold{}
	if r.Outcome != task.Cancelled {
		r.Reason = c.withFailedSave(t, r.Reason)
	}
	t.Result = &r
	t.FinishedAt = c.now
	c.deliverTask(t)
	c.useImage(t, -1)
	c.dropSaved(t)
	t.Spec = t.Spec.Wiped()
	t.Timings.LeaderTotal = max(0, c.now.Sub(t.SubmittedAt)) // two leaders' clocks may differ
	c.justFinished = append(c.justFinished, t)
	c.usageOn(DayOf(c.now), t.Owner).Tasks++
	c.endItem(t)
}

func stopReason(t *task.Task, o task.Outcome) string {
	if o == task.DeadlineExceeded {
		return fmt.Sprintf("over its total limit of %v", t.Spec.Timeouts.Total)
	}
	return "cancelled on request"
}

// stale refuses an attempt ID that does not name a live attempt.
func (c *change) stale(id task.AttemptID) Outcome {
	out := refuse(task.CodeStale, fmt.Sprintf("attempt %d of task %s in epoch %d is not live", id.Attempt, id.Task, id.Epoch))
	out.Task = c.task(id.Task)
	return out
}

// merged adds the timings that come with a result to those that are already known.
func merged(b, with task.Timings) task.Timings {
	return task.Timings{
		Accepted:  cmp.Or(with.Accepted, b.Accepted),
		Committed: cmp.Or(with.Committed, b.Committed),
		Queued:    cmp.Or(with.Queued, b.Queued),
		Placed:    cmp.Or(with.Placed, b.Placed),
		Assigned:  cmp.Or(with.Assigned, b.Assigned),
		Image:     cmp.Or(with.Image, b.Image),
		Create:    cmp.Or(with.Create, b.Create),
		Start:     cmp.Or(with.Start, b.Start),
		Run:       cmp.Or(with.Run, b.Run),
		Output:    cmp.Or(with.Output, b.Output),
		Reported:  cmp.Or(with.Reported, b.Reported),
		Warm:      cmp.Or(with.Warm, b.Warm),
	}
}
