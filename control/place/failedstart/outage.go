package failedstart

import (
	"iter"
	"time"

	"ecs/internal/task"
)

// source identifies the tasks that wait for an outage together. It includes the image and the credentials, because a
// registry can fail for one image, and throttle one account.
type source struct {
	owner, image string
	pull         task.PullPolicy
	// The leader cannot compare encrypted credentials, but it knows that the items of a batch have the same ones.
	hasCredentials bool
	batch          task.ID
	// Input files may come from the object store, whose outage must not hold up tasks without them.
	awaitsFiles bool
}

func sourceOf(t *task.Task) source {
	s := source{owner: t.Owner, image: t.Spec.PinnedImage(), pull: t.Spec.Pull, hasCredentials: t.Spec.HasAuth}
	s.awaitsFiles = t.Spec.AwaitFiles
	if s.hasCredentials {
		s.batch = t.Batch
	}
	return s
}

func hasOwnCredentials(t *task.Task) bool { return t.Spec.HasAuth && t.Batch == "" }

// outage describes the failures of one source. While only one node has failed, that may still be the node's fault.
type outage struct {
	// nodes has the nodes on which the source fails, each with the time of its last failure or probe. They get no such
	// tasks except probes. A probe is a waiting task that is placed there to see whether the source works again.
	nodes  nodeTimes
	reason string // reason is that of the last failure.
	// restored means that the record comes from Restore, and that no failure has confirmed it yet.
	restored bool

	since     time.Time // since is when the outage began.
	triedAt   time.Time // triedAt is the latest time in nodes.
	startedAt time.Time // startedAt is when such a task last started on any node.
	waitedAt  time.Time // waitedAt is when a task was last seen to wait for the outage.
}

func (o outage) lasts(now time.Time) bool {
	return len(o.nodes) > 0 && within(now, o.triedAt, relevantFor)
}

// outageOf returns the record of a task's source, or the zero value if the source does not fail at present.
func (m *Memory) outageOf(t *task.Task, now time.Time) outage {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.hasFailed(t.Owner, now) {
		return outage{}
	}
	o, _ := m.outages.Peek(sourceOf(t))
	if !o.lasts(now) {
		return outage{}
	}
	return o
}

// noteSourceFailure records an attempt with SourceFailed. The caller must hold m.mu.
func (m *Memory) noteSourceFailure(t *task.Task, a task.Attempt) {
	key, now := sourceOf(t), a.EndedAt
	o, _ := m.outages.Get(key)
	// If only broken nodes have failed for a long time, then the outage begins when it reaches another node.
	spreads := !o.nodes.has(a.Node) && (len(o.nodes) == 1 || o.startedAt.After(o.since))
	switch {
	case !o.lasts(now):
		o.nodes = nil
		o.since = now
	case spreads && now.Sub(o.since) > aloneAfter:
		o.since = now
	}
	o.nodes = o.nodes.with(a.Node, now)
	o.reason = a.Reason
	o.restored = false
	o.triedAt = now
	m.outages.Add(key, o)
}

// noteImageObtained records that a task's live attempt was not held up by its source. The caller must hold m.mu.
func (m *Memory) noteImageObtained(t *task.Task, offline bool, now time.Time) {
	key, node := sourceOf(t), t.Live().Node
	o, found := m.outages.Peek(key)
	if !found {
		return
	}
	o.startedAt = now
	switch {
	case offline:
		o.nodes = o.nodes.without(node)
	case o.nodes.has(node):
		o.nodes = nil // The source has recovered, so all nodes may try again.
	}
	m.outages.Add(key, o)
}

// NotePlaced records that a task is being placed on a node. If that is a probe, the next one has to wait.
func (m *Memory) NotePlaced(t *task.Task, node task.NodeID, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.hasFailed(t.Owner, now) {
		return
	}
	key := sourceOf(t)
	o, _ := m.outages.Peek(key)
	if o.lasts(now) && o.nodes.has(node) {
		o.nodes = o.nodes.with(node, now)
		o.triedAt = now
		m.outages.Add(key, o)
	}
}

// Restore finds the outages that the attempts of unfinished tasks show. A new leader calls it before it places or ends
// tasks. Calling it again does no harm.
func (m *Memory) Restore(tasks iter.Seq[*task.Task], now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for t := range tasks {
		attempts := t.PassedOn()
		if SourceFailedLast(t) && within(now, attempts[len(attempts)-1].EndedAt, relevantFor) {
			m.restoreFrom(t, attempts, now)
		}
	}
}

func (m *Memory) restoreFrom(t *task.Task, attempts []task.Attempt, now time.Time) {
	key := sourceOf(t)
	o, _ := m.outages.Get(key)
	if !o.lasts(now) {
		o = outage{restored: true, since: now, waitedAt: o.waitedAt}
	}
	for _, a := range attempts {
		if !a.SourceFailed {
			continue
		}
		if !o.nodes.has(a.Node) {
			o.nodes = o.nodes.with(a.Node, a.EndedAt)
		}
		if a.EndedAt.Before(o.since) {
			o.since = a.EndedAt
		}
		if a.EndedAt.After(o.triedAt) {
			o.triedAt = a.EndedAt
			o.reason = a.Reason
		}
	}
	m.outages.Add(key, o)
	m.failedAt[t.Owner] = later(m.failedAt[t.Owner], o.triedAt)
}

// noteWaiting records that a task waits for an outage.
func (m *Memory) noteWaiting(t *task.Task, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := sourceOf(t)
	if o, found := m.outages.Get(key); found {
		o.waitedAt = now
		m.outages.Add(key, o)
	}
}

// waitedAt returns when a task with the same source as t last waited for an outage.
func (m *Memory) waitedAt(t *task.Task) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	o, _ := m.outages.Peek(sourceOf(t))
	return o.waitedAt
}
