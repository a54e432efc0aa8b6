package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/internal/access"
	"ecs/internal/task"
)

func (cmd Submit) apply(c *change) Outcome {
	if cmd.Task == nil || cmd.Task.ID == "" {
		return refuse(task.CodeBadRequest, "a task needs an id")
	}
	if known := c.task(cmd.Task.ID); known != nil {
		return Outcome{Task: known, Existed: true}
	}
	// The key must be checked here, in the log. If only the proposers checked it, two control
	// nodes could both accept a new key.
	if cmd.Task.Key != "" {
		if known := c.byKey(cmd.Task.Owner, cmd.Task.Key); known != nil {
			return existingTask(known, cmd.Task)
		}
	}
	if err := c.refuseForbidden(cmd.Task); err != nil {
		return Outcome{Err: err}
	}
	if err := c.refuseWebhook(cmd.Task.Owner, cmd.Task.Webhook); err != nil {
		return Outcome{Err: err}
	}
	t := *cmd.Task
	if err := c.resolveImage(&t); err != nil {
		return Outcome{Err: err}
	}
	t.Seq = c.nextSeq()
	t.State = task.Pending
	t.SubmittedAt = c.now
	t.StopAs, t.StopReason, t.StopGrace, t.BackingOff, t.Attempts, t.Result = "", "", 0, false, nil, nil
	t.FinishedAt, t.MovedDeadline, t.DeadlineSpan, t.Repository, t.Batch, t.StoredFiles = time.Time{}, time.Time{}, 0, "", "", nil
	t.Saved, t.Paused, t.ResumeFor, t.Moves, t.PauseError, t.Recovery = nil, nil, 0, 0, "", ""
	t.SaveError, t.Rollback, t.LinksRevokedAt = "", nil, time.Time{}
	t.Hold, t.ReadAt = task.Hold{}, time.Time{}
	t.ResumeTickets, t.PauseWanted, t.PauseAskedFor = nil, false, 0
	queue := c.occupied(t.Owner)
	if err := queue.refuseRetries(cmd.Quota); err != nil {
		return Outcome{Err: err}
	}
	if n := c.node(cmd.Node); n != nil && c.decisionValid(Decision{Attempt: 1, Epoch: cmd.Epoch}, &t, n) {
		c.assign(&t, n)
		c.add(&t)
		return Outcome{Task: &t}
	}
	if err := queue.refuseWaiting(&t, cmd.Quota); err != nil {
		return Outcome{Err: err}
	}
	c.add(&t)
	return Outcome{Task: &t}
}

// Repeated returns the task that an earlier request with the idempotency key of t made, or an
// error if that was another request. Both are nil if the key is not in use.
//
// It answers a request that may not make a new task. Such a request must never be proposed, even
// if its key is in use: the record may expire before the proposal is applied.
func (sn *Snapshot) Repeated(t *task.Task) (*task.Task, error) {
	if t.Key == "" {
		return nil, nil
	}
	known := sn.ByKey(t.Owner, t.Key)
	if known == nil {
		return nil, nil
	}
	out := existingTask(known, t)
	return out.Task, out.Err
}

func existingTask(known, asked *task.Task) Outcome {
	if !bytes.Equal(known.BodyMAC, asked.BodyMAC) {
		return Outcome{Err: &task.Error{Code: task.CodeKeyConflict, Task: known.ID,
			Message: "task " + string(known.ID) + " was submitted with this idempotency key and another request"}}
	}
	return Outcome{Task: known, Existed: true}
}

// apply checks every decision again, because it was made on an older snapshot. A task
// whose decision is no longer valid stays pending.
func (cmd Place) apply(c *change) Outcome {
	var out Outcome
	for _, d := range cmd.Decisions {
		t, n := c.task(d.Task), c.node(d.Node)
		if t == nil || n == nil || !c.decisionValid(d, t, n) {
			continue
		}
		if c.missedStart(t) {
			Stop{Task: t.ID, Outcome: task.DeadlineExceeded}.apply(c) // which pauses it
			continue
		}
		next := c.assigned(t, n)
		next.Timings.Queued = d.Queued
		c.put(t, next)
		out.Placed = append(out.Placed, t.ID)
	}
	return out
}

// assigned returns a copy of the task with its next attempt, on the node.
func (c *change) assigned(t *task.Task, n *task.Node) *task.Task {
	next := *t
	c.assign(&next, n)
	return &next
}

// assign adds the next attempt, on the node, to a task that no snapshot shares.
func (c *change) assign(t *task.Task, n *task.Node) {
	if len(n.SetAside) > 0 {
		c.beginTrial(t, n.ID)
	}
	t.State, t.Recovery = task.Assigned, ""
	t.Attempts = append(slices.Clip(t.Attempts), task.Attempt{
		Number:   t.LastAttempt() + 1,
		Node:     n.ID,
		Zone:     n.Zone,
		Epoch:    n.Epoch,
		PlacedAt: c.now,
	})
}

func (c *change) decisionValid(d Decision, t *task.Task, n *task.Node) bool {
	fits := n.Free().Fits(t.Spec.Resources.Whole())
	if c.logVersion >= logVersionPids {
		fits = n.HasCapacity(t.Spec.Resources)
	}
	if c.logVersion >= LogVersionLabels && (!OpenTo(n, t.Owner) || n.Unmet(t.Spec.Placement.Constraints) != nil) {
		return false
	}
	if !n.CanMount(t) {
		return false
	}
	// No log version checks the network, and old entries must keep their effect.
	if lacks := n.Lacks(t.Features() &^ task.FeatureEgress); lacks != 0 && c.logVersion >= lacks.Oldest().Since {
		return false
	}
	return t.InQueue() && t.StopAs == "" && d.Attempt == t.LastAttempt()+1 &&
		n.AcceptsTasks() && n.Epoch == d.Epoch && fits && c.ceilingReached(t) == ""
}

func (cmd Progress) apply(c *change) Outcome {
	t := c.liveTask(cmd.AttemptID)
	if t == nil || !mayReport(cmd.Node, t) {
		return c.stale(cmd.AttemptID)
	}
	if t.State == task.Running {
		return Outcome{Task: t}
	}
	if c.missedStart(t) && !t.Spec.PauseAtDeadline {
		// The sandbox never counts as running, so it returns to its saved files when the container has ended.
		return Stop{Task: t.ID, Outcome: task.DeadlineExceeded}.apply(c)
	}
	c.noteStart(t, cmd.Disproves)
	next := *t
	if t.Moving() {
		c.makeUpTime(&next, t.Saved.At)
	}
	next.State = task.Running
	next.Attempts = slices.Clone(t.Attempts)
	next.Live().StartedAt = cmd.StartedAt
	if IsRecalled(t) { // the recall came too late
		next.Live().Reason = ""
	}
	if t.ResumeFor > 0 {
		next.MovedDeadline, next.ResumeFor = c.now.Add(t.ResumeFor), 0
	}
	c.put(t, &next)
	if t.Batch != "" && c.batches.get(t.Batch).Held > 0 { // the next item may follow
		c.batches.noteImbalance(c.batches.change(t.Batch))
	}
	return Outcome{Task: &next}
}

// mayReport reports whether the node runs the task's live attempt. Log entries of early
// versions name no node.
func mayReport(node task.NodeID, t *task.Task) bool {
	return node == "" || node == t.Live().Node
}

func (cmd Finish) apply(c *change) Outcome {
	t := c.liveTask(cmd.AttemptID)
	if t == nil || !mayReport(cmd.Node, t) {
		return c.stale(cmd.AttemptID)
	}
	if cmd.Result.Outcome == task.Paused && t.Recovery == task.RecoveryClaimed {
		return Outcome{Task: c.seekAgain(t)}
	}
	if c.isReturn(t, &cmd.Result) {
		if t.State == task.Assigned && cmd.StartedAt.IsZero() {
			return Outcome{Task: c.returnItem(t)}
		}
		cmd.Result.Outcome, cmd.Result.Reason = task.Interrupted, "it had just started when it was told to wait for its turn"
	}
	saved := cmd.Result.Outcome == task.Paused && t.Saved != nil && t.Saved.Attempt == cmd.AttemptID.Attempt && !t.Saved.NeverPaused()
	if !saved && !slices.Contains(task.Outcomes(), cmd.Result.Outcome) {
		return refuse(task.CodeBadRequest, fmt.Sprintf("%q is not an outcome", cmd.Result.Outcome))
	}
	cmd.Result.Reason = c.endReason(t, &cmd.Result)
	next := c.endAttempt(t, cmd.Result.Outcome, cmd.Result.Reason, cmd.Result.Usage)
	if ended := &next.Attempts[len(next.Attempts)-1]; ended.StartedAt.IsZero() {
		ended.StartedAt = cmd.StartedAt
	}
	result := cmd.Result
	result.Attempt, result.Blame = cmd.AttemptID.Attempt, ""
	switch {
	case c.logVersion >= LogVersionPassOn && cmd.Result.NeverStarted():
		c.noteFailedStart(t, &cmd.Result)
		if cmd.PassOn && c.passOn(next, cmd.Result.Blame) {
			c.put(t, next)
			return Outcome{Task: next}
		}
		c.explainFailedStarts(&result, append(slices.Clip(t.PassedOn()), *next.Live()))
	case t.State == task.Assigned && !cmd.StartedAt.IsZero():
		c.noteStart(t, cmd.Disproves)
	}
	if !c.retry(next, &result) {
		next.Timings = merged(next.Timings, cmd.Timings)
		c.finish(next, finalResult(next, result))
	} else if c.logVersion >= logVersionEarlierOutput && t.Saved == nil && !cmd.Result.NeverStarted() {
		next.Attempt(result.Attempt).Output = result.AsEarlier()
	}
	c.put(t, next)
	return Outcome{Task: next}
}

func (cmd LoseAttempt) apply(c *change) Outcome {
	t := c.liveTask(cmd.AttemptID)
	if t == nil {
		return c.stale(cmd.AttemptID)
	}
	reason := cmp.Or(cmd.Reason, "its lease ended while its node was out of contact")
	return Outcome{Task: c.loseAttempt(t, reason), Lost: []task.AttemptID{cmd.AttemptID}}
}

func (cmd Stop) apply(c *change) Outcome {
	if cmd.Outcome != task.Cancelled && cmd.Outcome != task.DeadlineExceeded {
		return refuse(task.CodeBadRequest, fmt.Sprintf("a task can't be stopped as %q", cmd.Outcome))
	}
	t := c.task(cmd.Task)
	if t == nil || cmd.Owner != "" && cmd.Owner != t.Owner {
		return refuse(task.CodeNotFound, "no such task")
	}
	// A sandbox that is being stopped at its deadline may return to its last saved files, so it can still be cancelled.
	overrides := t.Saved != nil && t.StopAs == task.DeadlineExceeded && cmd.Outcome == task.Cancelled
	if overrides && onlyInsured(t) {
		overrides = false
		if c.logVersion >= logVersionMissedTime {
			t = c.forgoSave(t)
		}
	}
	if t.Ending() && !overrides {
		return Outcome{Task: c.shortenGrace(t, cmd.Grace)} // the first request decides on the outcome
	}
	if cmd.Outcome == task.DeadlineExceeded {
		switch kept := c.outlivesDeadline(t, cmd.Missed); {
		case kept != nil:
			return Outcome{Task: kept, Existed: kept == t}
		case t.Paused != nil && (!t.KeepsDeadline() || task.PausesByDefault(t)):
			cmd.Reason = expiredReason(t)
		case !t.MovedDeadline.IsZero():
			cmd.Reason = cmp.Or(cmd.Reason, "the deadline that the task's owner had set was reached")
		}
	}
	next := *t
	next.StopAs = cmd.Outcome
	if c.logVersion >= logVersionGrace && t.State != task.Pending {
		next.StopGrace = cmd.Grace
	}
	if c.logVersion >= logVersionStopReason && t.State != task.Pending { // a pending task has it in its result
		next.StopReason = cmd.Reason
	}
	if t.State == task.Pending {
		c.finish(&next, task.Result{
			Outcome: cmd.Outcome,
			Reason:  cmp.Or(cmd.Reason, stopReason(t, cmd.Outcome)),
			Attempt: t.LastAttempt(),
		})
	}
	c.put(t, &next)
	return Outcome{Task: &next}
}

// shortenGrace shortens the grace period of a task that is already being stopped.
func (c *change) shortenGrace(t *task.Task, grace time.Duration) *task.Task {
	limits := t.Spec.Timeouts
	if c.logVersion < logVersionGrace || t.State == task.Finished || grace == 0 || limits.AfterStop(grace) >= limits.AfterStop(t.StopGrace) {
		return t
	}
	next := *t
	next.StopGrace = grace
	c.put(t, &next)
	return &next
}

func (cmd Expire) apply(c *change) Outcome {
	var out Outcome
	for _, id := range cmd.Tasks {
		t := c.task(id)
		if t == nil || !t.InQueue() {
			continue
		}
		uncertain := uncertainSince(c.recoveredAt, t)
		if cmd.Held && !uncertain {
			continue // it was placed and lost again in the meantime
		}
		next := *t
		result := task.Result{Outcome: task.QueueExpired, Attempt: t.LastAttempt()}
		switch {
		case t.Recovery == task.RecoverySought && t.RunsOnce():
			result.Outcome, result.Reason = task.NodeLost, c.unclaimedReason(t)
		case cmd.Outage != "" && c.logVersion >= LogVersionOutages:
			result.Outcome, result.Reason = task.ImageUnavailable, cmd.Outage
		case !cmd.Held && len(t.PassedOn()) > 0:
			c.explainFailedStarts(&result, t.PassedOn())
			full := fmt.Sprintf("no other node had room for it within its queue limit of %v", t.Spec.Timeouts.Queue)
			result.Reason += "; " + cmp.Or(c.datasetReason(t), full)
		case !cmd.Held:
			full := fmt.Sprintf("no node had room for it within its queue limit of %v", t.Spec.Timeouts.Queue)
			result.Reason = cmp.Or(c.datasetReason(t), full)
			if name := c.ceilingReached(t); name != "" {
				result.Reason = fmt.Sprintf("%s was at its ceiling (%s) when the task's queue limit of %v was over", access.OwnerText(t.Owner), name, t.Spec.Timeouts.Queue)
			}
		case t.RunsOnce():
			result.Outcome, result.Reason = task.NodeLost, "the cluster was recovered; it may have run"
		default:
			result.Reason = fmt.Sprintf("the cluster was recovered, so that it may have run, and its queue limit of %v passed before the lease of that", t.Spec.Timeouts.Queue)
		}
		if t.Saved != nil {
			c.pause(&next, task.PauseResumeFailed, "it could not be resumed: "+result.Reason)
		} else {
			c.finish(&next, result)
		}
		c.put(t, &next)
		out.Ended = append(out.Ended, id)
	}
	return out
}

func (cmd Resume) apply(c *change) Outcome {
	var out Outcome
	for _, id := range cmd.Tasks {
		if t := c.task(id); t != nil && t.BackingOff && !c.now.Before(t.RetryAt()) {
			c.resume(t)
			out.Ended = append(out.Ended, id)
		}
	}
	for _, w := range cmd.Waited {
		if t := c.task(w.Task); t != nil && t.BackingOff && len(t.Attempts) == w.Attempt {
			c.resume(t)
			out.Ended = append(out.Ended, w.Task)
		}
	}
	return out
}

// resume puts a task back into the queue, and starts its queue limit. An item of a batch with a rate first waits for
// its turn.
func (c *change) resume(t *task.Task) {
	next := *t
	next.BackingOff = false
	c.awaitTurn(&next)
	if c.logVersion >= logVersionFailedQuota || c.now.Before(t.RetryAt()) {
		next.Attempts = slices.Clone(t.Attempts)
		next.Attempts[len(next.Attempts)-1].RetryAt = c.now
	}
	c.put(t, &next)
}

func (cmd Forget) apply(c *change) Outcome {
	var out Outcome
	for _, id := range cmd.Tasks {
		if t := c.task(id); t != nil && t.State == task.Finished {
			c.removeTask(t)
			if cmd.Early && c.now.Before(t.FinishedAt.Add(t.Spec.Retention)) {
				c.usageOn(DayOf(c.now), t.Owner).DeletedEarly++
			}
			out.Ended = append(out.Ended, id)
		}
	}
	return out
}
