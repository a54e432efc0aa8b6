package failedstart

import (
	"hash/crc32"
	"time"

	"ecs/internal/task"
)

const (
	// The pause between two probes grows with the square of the wait so far, from shortestPause until it reaches
	// longestPause after a wait of longestPauseAfter. A short outage thus costs only a few more seconds.
	shortestPause, longestPause, longestPauseAfter = 2 * time.Second, time.Minute, 150 * time.Second
	// sharedNodes is the number of nodes on which a source must fail before the other nodes are expected to fail too.
	// Fewer nodes prove little, because broken nodes are empty and therefore get tasks first.
	sharedNodes = 4
)

// Wait describes how a task waits for an outage to end. A task waits if its source fails on a node that is not known to
// be broken, or on all nodes that the task may use.
type Wait struct {
	// Group is equal for the tasks that may use the same nodes.
	Group Group
	// BacksOff means that the task itself has just failed, so that it may use fewer nodes than its Group.
	BacksOff bool
	// ProbeDue means that the task may go to a node on which the source has failed.
	ProbeDue bool
	// Shared means that no node is expected to start the task. Otherwise it also waits for capacity on other nodes.
	Shared bool
	// WorksElsewhere means that another node starts such tasks, or has the image.
	WorksElsewhere bool
	// Until is when the task has waited long enough, and must end.
	Until  time.Time
	Reason string // Reason says how the source has last failed.
}

// Group is a comparable key; see Wait.Group.
type Group struct {
	source source
	need   task.Need
	task   task.ID // task is set if the task's other failures rule out nodes.
}

// extent says how far an outage affects the nodes of a Group.
type extent struct {
	all     bool // The source fails on all nodes that the tasks may use.
	failing int  // failing counts the nodes on which the source fails, except those known to be broken.
	works   bool // See Wait.WorksElsewhere.
}

// WaitOf returns how a task waits for an outage. It returns false if the task does not.
func (v *View) WaitOf(t *task.Task) (Wait, bool) {
	h, o := v.historyOf(t)
	if len(o.nodes) == 0 {
		return Wait{}, false
	}
	group, e := v.extentOf(h, o)
	if !e.all && e.failing == 0 {
		return Wait{}, false
	}
	w := Wait{Group: group, BacksOff: v.backsOff(h), ProbeDue: v.probeDue(h, o), Reason: o.reason}
	w.WorksElsewhere = e.works
	w.Shared = e.all || e.failing >= sharedNodes && !e.works

	forOutage := v.beganAt(t, o).Add(waitLimit(t, Outage))
	if o.restored {
		forOutage = later(forOutage, o.triedAt.Add(relevantFor))
	}
	w.Until = queueDeadline(t, o)
	switch {
	case w.Shared && t.API == task.V1:
		w.Until = earlier(w.Until, forOutage)
	case w.Shared:
		w.Until = forOutage
	case t.API != task.V1 && (e.failing > 1 || t.Batch != ""):
		// It is unknown whose fault this is, so the longer limit applies.
		w.Until = later(w.Until, forOutage)
	}
	return w, true
}

// SuspendsQueueTimeout reports whether a pending task must not end although its queue timeout has passed.
func (v *View) SuspendsQueueTimeout(t *task.Task) bool {
	if w, waits := v.WaitOf(t); waits {
		// The scheduler ends the task at w.Until, and gives a better reason.
		return v.Now.Before(w.Until.Add(time.Second))
	}
	o := v.Memory.outageOf(t, v.Now)
	return !o.endedAt.IsZero() && v.Now.Before(queueDeadline(t, o))
}

// queueDeadline returns when a task's queue timeout expires. The timeout restarts after an outage, except in API v1,
// whose caller holds a request open.
func queueDeadline(t *task.Task, o outage) time.Time {
	since := queuedAt(t)
	if attempts := t.PassedOn(); len(attempts) > 0 {
		since = attempts[0].EndedAt
	}
	if t.API != task.V1 {
		since = later(since, o.endedAt.Add(shortestPause))
	}
	return since.Add(waitLimit(t, NodeFault))
}

// queuedAt returns when a task entered the queue. Failed starts do not count, or each probe would extend the wait.
func queuedAt(t *task.Task) time.Time {
	queued := later(t.SubmittedAt, t.Hold.ReleasedAt)
	for _, a := range t.Attempts {
		if !a.PassedOn || !a.RetryAt.IsZero() {
			queued = later(queued, later(a.EndedAt, a.RetryAt))
		}
	}
	return queued
}

// beganAt returns when a task began to wait for an outage. All items of a batch share this time, so that the remaining
// items fail quickly once the limit has passed.
func (v *View) beganAt(t *task.Task, o outage) time.Time {
	if b := v.Snapshot.Batch(t.Batch); b != nil {
		return later(o.since, b.Template.SubmittedAt)
	}
	return later(o.since, queuedAt(t))
}

func (v *View) extentOf(h history, o outage) (Group, extent) {
	group := Group{source: sourceOf(h.task), need: h.task.Need()}
	if len(h.failed) > 0 {
		group.task = h.task.ID
	}
	e, known := v.extents[group]
	if known {
		return group, e
	}
	// A node reports its images with a delay, so a recent start counts too.
	e = extent{all: h.best() == cutOff, works: within(v.Now, o.startedAt, aloneAfter)}
	for n := range v.Snapshot.Nodes() {
		switch {
		case !h.mayWaitFor(n) || n.SetAsideFor(h.task):
		case o.nodes.has(n.ID):
			e.failing++
		case v.hasImage(n, h.task):
			e.works = true
		}
	}
	e.works = e.works && !e.all
	if v.extents == nil {
		v.extents = make(map[Group]extent)
	}
	v.extents[group] = e
	return group, e
}

// pause returns the time until a task's next attempt, given how long the task has waited. A jitter of up to a quarter
// is subtracted, so that tasks which have failed together do not retry together.
func pause(t *task.Task, waited time.Duration) time.Duration {
	part := min(1, max(0, waited.Seconds()/longestPauseAfter.Seconds()))
	full := shortestPause + time.Duration(part*part*float64(longestPause-shortestPause))
	jitter := (crc32.ChecksumIEEE([]byte(t.ID)) + 97*uint32(t.LastAttempt())) % 256
	return full - full/4/256*time.Duration(jitter)
}

// backsOff reports whether a task must still wait after its own last attempt. After the first failure of its source,
// it goes to another node at once.
func (v *View) backsOff(h history) bool {
	if h.mistake != nil || len(h.ofSource) < usualTries {
		return false
	}
	first, last := h.ofSource[0].EndedAt, h.ofSource[len(h.ofSource)-1].EndedAt
	return within(v.Now, last, pause(h.task, last.Sub(first)))
}

// probeDue reports whether a task may be the next probe. A new task may probe sooner than one that has waited long, so
// that a caller who resubmits a task does not wait a minute for a source that works again.
func (v *View) probeDue(h history, o outage) bool {
	waited := o.triedAt.Sub(v.beganAt(h.task, o))
	return !within(v.Now, o.triedAt, pause(h.task, waited)) && !v.backsOff(h)
}

// ProbeNode returns the node that a task should try although its source has failed there, or nil. It chooses the node
// that was tried least recently. It skips nodes that are set aside, because they get separate trials, unless the source
// fails on all nodes.
func (v *View) ProbeNode(t *task.Task) *task.Node {
	h, o := v.historyOf(t)
	if len(o.nodes) == 0 || !v.probeDue(h, o) {
		return nil
	}
	_, e := v.extentOf(h, o)
	var oldest *task.Node
	for i := range v.Nodes.Len() {
		n := v.Nodes.Node(i)
		if h.rankOf(n) != cutOff || !e.all && n.SetAsideFor(t) || !v.Nodes.Takes(i, t) {
			continue
		}
		if oldest == nil || o.nodes[n.ID].Before(o.nodes[oldest.ID]) {
			oldest = n
		}
	}
	return oldest
}
