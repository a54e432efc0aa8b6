package failedstart

import (
	"fmt"
	"hash/crc32"
	"time"

	"ecs/internal/task"
)

const (
	// The pause between two probes grows with the square of the wait so far, from shortestPause until it reaches
	// longestPause after a wait of longestPauseAfter. A short outage thus costs only a few more seconds.
	shortestPause, longestPause, longestPauseAfter = 2 * time.Second, time.Minute, 150 * time.Second
)

// Wait describes a task whose source fails on several nodes, or on all nodes that the task may use.
type Wait struct {
	// Group is equal for the tasks that may use the same nodes.
	Group Group
	// BacksOff means that the task itself has just failed, and goes to no node yet.
	BacksOff bool
	// ProbeDue means that the task may go to a node on which the source has failed.
	ProbeDue bool
	// Shared is false if another node still starts such tasks. The task then waits only for capacity on that node.
	Shared bool
	// Until is when the limit of Table is reached.
	Until  time.Time
	Reason string // Reason says what the source does.

	// certain means that the outage is known to affect this task, and not merely other nodes or tasks.
	certain bool
}

// Group is a comparable key; see Wait.Group.
type Group struct {
	source source
	need   task.Need
	task   task.ID // task is set if the task's other failures rule out nodes.
}

// extent says how far an outage affects the nodes of a Group.
type extent struct {
	all     bool // No node is left.
	several bool // At least two nodes have failed that are not known to be broken.
	works   bool // Another node starts such tasks, or has the image.
}

// WaitOf returns how a task waits for an outage. It returns false if the task does not.
func (v *View) WaitOf(t *task.Task) (Wait, bool) {
	h, o := v.historyOf(t)
	if len(o.nodes) == 0 {
		return Wait{}, false
	}
	group, e := v.extentOf(h, o)
	// The starts of other tasks say nothing about this task's own credentials.
	failsAlone := hasOwnCredentials(t) && len(h.ofSource) >= usualTries && failedOnTwoNodes(h.ofSource)
	if !e.all && !e.several && !failsAlone {
		return Wait{}, false
	}
	return Wait{
		Group:    group,
		BacksOff: v.backsOff(h),
		ProbeDue: v.probeDue(h, o),
		Shared:   e.all || !e.works || failsAlone,
		Until:    v.beganAt(h, o).Add(waitLimit(t, Outage)),
		Reason:   o.reason,
		certain:  !o.restored && (e.all || len(h.ofSource) > 0),
	}, true
}

func failedOnTwoNodes(attempts []task.Attempt) bool {
	for _, a := range attempts {
		if a.Node != attempts[0].Node {
			return true
		}
	}
	return false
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
	failing := 0
	for id := range o.nodes { // The order does not matter.
		if n := v.Snapshot.Node(id); n != nil && h.mayWaitFor(n) && !n.SetAsideFor(h.task) {
			failing++
		}
	}
	e = extent{all: h.best() == cutOff, several: failing > 1}
	// A node reports its images with a delay, so a recent start counts too.
	e.works = !e.all && e.several && (within(v.Now, o.startedAt, aloneAfter) || v.otherNodeHasImage(h))
	if v.extents == nil {
		v.extents = make(map[Group]extent)
	}
	v.extents[group] = e
	return group, e
}

func (v *View) otherNodeHasImage(h history) bool {
	for n := range v.Snapshot.Nodes() {
		if h.rankOf(n) < cutOff && v.hasImage(n, h.task) && h.mayWaitFor(n) {
			return true
		}
	}
	return false
}

// beganAt returns when the wait of a task began. The items of a batch share one wait, so that those which are left
// after it end quickly.
func (v *View) beganAt(h history, o outage) time.Time {
	t := h.task
	if b := v.Snapshot.Batch(t.Batch); b != nil {
		return later(o.since, b.Template.SubmittedAt)
	}
	if hasOwnCredentials(t) {
		return h.ofSource[0].EndedAt
	}
	queued := t.SubmittedAt
	for _, a := range t.Attempts {
		if !a.PassedOn || !a.RetryAt.IsZero() {
			queued = later(queued, later(a.EndedAt, a.RetryAt))
		}
	}
	return later(o.since, queued)
}

// pause returns the time until the next attempt of a task that has waited so long. Up to a quarter is taken off,
// depending on the task and its attempt, so that tasks which have failed together do not return together.
func pause(t *task.Task, waited time.Duration) time.Duration {
	part := min(1, max(0, waited.Seconds()/longestPauseAfter.Seconds()))
	full := shortestPause + time.Duration(part*part*float64(longestPause-shortestPause))
	jitter := crc32.ChecksumIEEE(fmt.Append(nil, t.ID, t.LastAttempt())) % 256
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

// probeDue reports whether a task may be the next probe. A task that has arrived recently may do so sooner than one
// that has waited for long, so that a caller who tries again does not wait a minute for a source that works.
func (v *View) probeDue(h history, o outage) bool {
	waited := o.triedAt.Sub(v.beganAt(h, o))
	return !within(v.Now, o.triedAt, pause(h.task, waited)) && !v.backsOff(h)
}

// ProbeNode returns the node that a task should try although its source has failed there, or nil. That is the node
// which has not been tried for the longest time. Nodes that are set aside have their own trials while others are left.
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
