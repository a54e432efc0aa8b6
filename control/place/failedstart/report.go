package failedstart

import (
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// maxPulling ends a task once at least two pulls have timed out, and have taken this long together. The image is
// probably too large.
const maxPulling = 10 * time.Minute

// Complete adds the leader's decisions to an agent's report, which is a state.Progress or a state.Finish. After a
// failed start, PassOn says whether the task gets another attempt. After a start, Disproves lists the earlier attempts
// whose nodes are at fault. offline means that the node has used its copy of the image without reaching the registry.
func (m *Memory) Complete(sn *state.Snapshot, report state.Command, offline bool, now time.Time) state.Command {
	switch c := report.(type) {
	case state.Progress:
		if t := starting(sn, c.AttemptID); t != nil {
			c.Disproves = m.started(t, offline, now)
		}
		return c
	case state.Finish:
		switch t := starting(sn, c.AttemptID); {
		case t == nil:
		case c.Result.NeverStarted():
			m.failed(sn, t, &c, offline, now)
		case !c.StartedAt.IsZero():
			c.Disproves = m.started(t, offline, now)
		}
		return c
	}
	return report
}

// starting returns the task of a live attempt that is not yet known to run, or nil.
func starting(sn *state.Snapshot, id task.AttemptID) *task.Task {
	t := sn.UnfinishedTask(id.Task)
	if t == nil || t.State != task.Assigned || !t.IsLive(id.Attempt) || sn.LogVersion() < state.LogVersionPassOn {
		return nil
	}
	return t
}

// started records that a task's live attempt has started. It returns the numbers of the attempts whose nodes are at
// fault.
func (m *Memory) started(t *task.Task, offline bool, now time.Time) (disproved []int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	live := t.Live()
	m.record(keyOf(t, task.ImageUnavailable)).registryExists = true
	m.noteImageObtained(t, offline, now)
	for _, o := range outcomes {
		if t.Batch != "" {
			m.failures.Remove(batchKeyOf(t, o))
		}
		f, found := m.failures.Peek(keyOf(t, o))
		if found && !(offline && o.OfRegistry()) {
			f.noteStart(live, now)
		}
	}
	for _, a := range t.PassedOn() {
		failsHereToo := a.Node == live.Node || offline && a.Outcome.OfRegistry()
		lacksCopy := t.Spec.Pull == task.PullNever && a.Outcome == task.ImageNotFound
		f, found := m.failures.Peek(keyOf(t, a.Outcome))
		if found && !failsHereToo && !lacksCopy && f.blames(a) {
			disproved = append(disproved, int32(a.Number))
		}
	}
	return disproved
}

// failed records that a task's live attempt has not started, and sets Result.Blame and PassOn in the report.
func (m *Memory) failed(sn *state.Snapshot, t *task.Task, report *state.Finish, offline bool, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &report.Result
	r.Blame = m.blameOf(sn, t, r)
	last := *t.Live()
	last.Outcome = r.Outcome
	last.Reason = r.Reason
	last.EndedAt = now
	last.SourceFailed = r.Blame == task.BlameSource
	switch {
	case last.SourceFailed:
		m.noteSourceFailure(t, last)
	case r.Outcome != task.Interrupted:
		// The source has given a definite response, so the tasks that wait for it need not wait any longer.
		m.noteImageObtained(t, offline, now)
	}
	if r.Blame == task.BlameTask {
		return
	}
	f := m.record(keyOf(t, r.Outcome))
	f.noteFailure(last, r.Blame)

	h := m.historyOf(sn, t, append(slices.Clip(t.PassedOn()), last))
	if last.SourceFailed && h.mistake == nil {
		report.PassOn = len(h.ofSource) < Table[Outage].Attempts
		return
	}
	report.PassOn = !m.isHopeless(t, r) && worthPassingOn(h, r)
	if !report.PassOn && len(h.failed) > 1 {
		f.sharedAt = now
		m.noteEndedItem(h)
	}
}

// blameOf returns task.BlameSource if a failure may be part of an outage. Otherwise it returns the blame that the agent
// has reported, except that task.BlameSource and task.BlameAddress become task.BlameNode.
func (m *Memory) blameOf(sn *state.Snapshot, t *task.Task, r *task.Result) task.Blame {
	reported := r.Blame
	// In later attempts, an agent waits longer for a source that does not respond. A short pull timeout may then expire
	// before the agent blames the source.
	if r.Outcome == task.PullTimedOut && len(t.PassedOn()) >= usualTries && SourceFailedLast(t) {
		reported = task.BlameSource
	}
	if reported != task.BlameSource && reported != task.BlameAddress {
		return reported
	}
	if sn.LogVersion() < state.LogVersionOutages {
		return task.BlameNode
	}
	registry := m.record(keyOf(t, task.ImageUnavailable))
	if reported == task.BlameSource {
		registry.registryExists = true
	}
	// A batch usually runs unattended. Waiting long for a wrong address does less harm there than failing all items
	// during an outage.
	if registry.registryExists || t.Batch != "" {
		return task.BlameSource
	}
	return task.BlameNode
}

// worthPassingOn reports whether another attempt has a chance to start the task. r is the result of the last one.
func worthPassingOn(h history, r *task.Result) bool {
	t := h.task
	retried := !t.RunsOnce() && t.Spec.InfrastructureRetries > 0
	// A client sends the input files once the attempt has its image. It sends them again only if the task has retries.
	tookFiles := t.Spec.AwaitFiles && t.Batch == "" && t.StoredFiles == nil && r.ImageDigest != ""
	timeouts, pulling := h.timeOf(task.PullTimedOut)
	if timeouts > 1 && pulling >= maxPulling {
		return false
	}
	best := h.best()
	if h.mistake != nil {
		_, interrupted := h.timeOf(task.Interrupted)
		hasChance := best == untried || best == interruptedOnce && interrupted < slowStart
		return hasChance && len(h.failed) < Table[Mistake].Attempts && !tookFiles && !failedTwiceOnLastNode(h)
	}
	// Once no untried node is left, an interrupted task uses its retries. A task with Exec does not, because a call may
	// be waiting for it to start.
	usesRetry := r.Outcome == task.Interrupted && retried && !t.Spec.Exec
	hasChance := best == untried || best != ruledOut && !usesRetry
	return hasChance && len(h.failed) < Table[NodeFault].Attempts && (!tookFiles || retried)
}

func failedTwiceOnLastNode(h history) bool {
	last := h.lastFailure()
	return slices.ContainsFunc(h.failed[:len(h.failed)-1], func(a task.Attempt) bool {
		return a.Node == last.Node && a.Outcome == last.Outcome
	})
}

// isHopeless reports whether another item of the task's batch has failed in the same way, and no node could start that
// item.
func (m *Memory) isHopeless(t *task.Task, r *task.Result) bool {
	if t.Batch == "" {
		return false
	}
	f, found := m.failures.Get(batchKeyOf(t, r.Outcome))
	return found && f.reason == r.Reason
}

// noteEndedItem records the failures of an item that no node could start, except those that seem to be one node's
// fault.
func (m *Memory) noteEndedItem(h history) {
	b := h.sn.Batch(h.task.Batch)
	if b == nil {
		return
	}
	for i, a := range h.failed {
		confirmed := slices.ContainsFunc(h.failed[:i], func(other task.Attempt) bool {
			return other.Outcome == a.Outcome && (other.Node != a.Node || b.Succeeded == 0)
		})
		if confirmed && CauseOf(a) != Outage {
			m.record(batchKeyOf(h.task, a.Outcome)).reason = a.Reason
		}
	}
}
