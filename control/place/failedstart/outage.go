package failedstart

import (
	"iter"
	"maps"
	"slices"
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

// outage describes the failures of one source. As long as only a few nodes have failed, those nodes may be at fault
// instead of the source.
type outage struct {
	// nodes has the nodes on which the source fails, each with the time of its last failure or probe. They get no such
	// tasks except probes. A probe is a waiting task that is placed there to see whether the source works again.
	nodes  nodeTimes
	reason string // reason is the reason of the last failure.
	// restored means that the record comes from Restore, and that no failure has confirmed it yet.
	restored bool

	since     time.Time // since is when the outage began.
	spreadAt  time.Time // spreadAt is when it last reached another node.
	triedAt   time.Time // triedAt is the time of the last failure or probe.
	startedAt time.Time // startedAt is when such a task last started on any node.
	endedAt   time.Time // endedAt is when the previous outage ended.
}

// outageAt returns the record of a source. It has no nodes unless the source fails now. The caller must hold m.mu.
func (m *Memory) outageAt(key source, now time.Time) outage {
	o, _ := m.outages.Peek(key)
	if len(o.nodes) == 0 || !within(now, o.triedAt, relevantFor) {
		return outage{endedAt: o.triedAt}
	}
	return o
}

func (m *Memory) outageOf(t *task.Task, now time.Time) outage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.outageAt(sourceOf(t), now)
}

// OwnersInOutage returns the sorted owners of the sources that fail now.
func (m *Memory) OwnersInOutage(now time.Time) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !within(now, m.triedAt, relevantFor) {
		return nil
	}
	owners := make(map[string]bool)
	for _, key := range m.outages.Keys() {
		if len(m.outageAt(key, now).nodes) > 0 {
			owners[key.owner] = true
		}
	}
	return slices.Sorted(maps.Keys(owners))
}

// noteTried stores a record after a failure or a probe on a node. The caller must hold m.mu.
func (m *Memory) noteTried(key source, o outage, node task.NodeID, now time.Time) {
	o.nodes = o.nodes.with(node, now)
	o.triedAt = now
	m.triedAt = now
	m.outages.Add(key, o)
}

// noteSourceFailure records an attempt with SourceFailed. The caller must hold m.mu.
func (m *Memory) noteSourceFailure(t *task.Task, a task.Attempt) {
	key, now := sourceOf(t), a.EndedAt
	o := m.outageAt(key, now)
	if !o.nodes.has(a.Node) {
		// If the same nodes have failed for a long time, then they may be broken, and the outage begins only now.
		if !within(now, o.spreadAt, relevantFor) {
			o.since = now
		}
		o.spreadAt = now
	}
	o.reason = a.Reason
	o.restored = false
	m.noteTried(key, o, a.Node, now)
}

// noteImageObtained records that a task's live attempt was not held up by its source. The caller must hold m.mu.
func (m *Memory) noteImageObtained(t *task.Task, offline bool, now time.Time) {
	key, node := sourceOf(t), t.Live().Node
	o := m.outageAt(key, now)
	if len(o.nodes) == 0 {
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

// NotePlaced records that a task is being placed on a node. If that attempt is a probe, it delays the next probe.
func (m *Memory) NotePlaced(t *task.Task, node task.NodeID, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := sourceOf(t)
	if o := m.outageAt(key, now); o.nodes.has(node) {
		m.noteTried(key, o, node, now)
	}
}

// Restore rebuilds the records of outages from the attempts of unfinished tasks. A new leader calls it before it places
// or ends tasks. Calling it again does no harm.
func (m *Memory) Restore(tasks iter.Seq[*task.Task], now time.Time) {
	found := make(map[source]outage)
	for t := range tasks {
		if SourceFailedLast(t) {
			key := sourceOf(t)
			found[key] = found[key].withAttempts(t.PassedOn())
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for key, o := range found { // The order does not matter.
		if within(now, o.triedAt, relevantFor) && len(m.outageAt(key, now).nodes) == 0 {
			o.restored = true
			o.spreadAt = now
			m.triedAt = now
			m.outages.Add(key, o)
		}
	}
}

// withAttempts returns a copy of o that also records each of the attempts in which the source has failed.
func (o outage) withAttempts(attempts []task.Attempt) outage {
	for _, a := range attempts {
		if !a.SourceFailed {
			continue
		}
		if len(o.nodes) == 0 || a.EndedAt.Before(o.since) {
			o.since = a.EndedAt
		}
		if !o.nodes.has(a.Node) {
			o.nodes = o.nodes.with(a.Node, a.EndedAt)
		}
		if a.EndedAt.After(o.triedAt) {
			o.triedAt = a.EndedAt
			o.reason = a.Reason
		}
	}
	return o
}
