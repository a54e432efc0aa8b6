package failedstart

import (
	"time"

	"ecs/internal/task"
)

const (
	// doubtfulMistakeWaits replaces Table's wait for a Mistake if there are signs that the node is at fault instead.
	doubtfulMistakeWaits = 5 * time.Minute
	// maxNodesRead limits the nodes whose tasks are read for such signs.
	maxNodesRead = 64
)

// hasWaitedEnough reports whether a likely mistake should be reported now, although other nodes have not been tried.
func (v *View) hasWaitedEnough(h history) bool {
	t, outcome := h.task, h.mistake.Outcome
	ended := h.lastFailure().EndedAt
	patient := within(v.Now, ended, doubtfulMistakeWaits)
	if within(v.Now, ended, waitLimit(t, Mistake)) || patient && v.isOddlyIdle(h, h.mistake.Node) {
		return false
	}
	copyHelps := patient && outcome == task.ImageNotFound && t.Spec.Pull != task.PullAlways
	read := 0
	for i := range v.Nodes.Len() {
		n := v.Nodes.Node(i)
		if h.rankOf(n) > interruptedOnce || !h.mayWaitFor(n) {
			continue
		}
		if copyHelps && v.hasImage(n, t) {
			return false
		}
		read++
		if read > maxNodesRead {
			continue
		}
		for other := range v.Snapshot.On(n.ID) {
			if (patient || inOneBatch(t, other)) && contradicts(other, t, outcome) {
				return false
			}
		}
	}
	return true
}

func inOneBatch(a, b *task.Task) bool { return a.Batch != "" && a.Batch == b.Batch }

// contradicts reports whether other, a task on another node, is evidence that the outcome o of t is not a mistake. That
// is the case if the same mistake would have made other fail too.
func contradicts(other, t *task.Task, o task.Outcome) bool {
	switch {
	case !task.WorkOf(t, o).Includes(other):
		return false
	case o == task.StartFailed:
		return programOf(&t.Spec) == programOf(&other.Spec)
	}
	// Other tasks may have other credentials, or an image that the registry has since deleted.
	return inOneBatch(t, other) || o != task.ImageDenied && t.Spec.Pull != task.PullAlways
}

// isOddlyIdle reports whether a node runs no task although most nodes, and more than randomNodes, are full. That
// suggests that the node is broken.
func (v *View) isOddlyIdle(h history, node task.NodeID) bool {
	for t := range v.Snapshot.On(node) {
		if t.State == task.Running {
			return false
		}
	}
	var full, free int
	for i := range v.Nodes.Len() {
		switch {
		case !h.mayWaitFor(v.Nodes.Node(i)):
		case v.Nodes.Takes(i, h.task):
			free++
		default:
			full++
		}
	}
	return full > max(free, randomNodes)
}
