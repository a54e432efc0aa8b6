package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/internal/task"
)

// passOn puts a task whose attempt has just ended without a start back into the queue, where it keeps its place. It returns
// false if the task is to end anyway.
func (c *change) passOn(t *task.Task, blame task.Blame) bool {
	if t.State != task.Assigned || t.StopAs != "" || c.inHaltedBatch(t) {
		return false
	}
	t.Live().PassedOn = true
	t.Live().SourceFailed = blame == task.BlameSource && c.logVersion >= LogVersionOutages
	t.State = task.Pending
	if t.Saved == nil {
		return true
	}
	kept := task.KeptAttempts - 1
	if c.logVersion >= LogVersionOutages {
		// The attempt before the failed starts says when the sandbox was resumed, and so how long it has waited.
		kept = max(kept, len(t.PassedOn())+1)
	}
	t.Attempts = t.Attempts[max(0, len(t.Attempts)-kept):]
	return true
}

// byProgress has the outcomes of a caller's mistakes, in the order of the steps at which they show.
var byProgress = []task.Outcome{task.ImageNotFound, task.ImageDenied, task.ImageInvalid, task.StartFailed}

// explainFailedStarts sets the outcome and the reason of a task whose program none of these attempts has started. The attempt
// that came furthest decides, so that a broken node does not hide the caller's mistake. The reason names the nodes that agree.
func (c *change) explainFailedStarts(r *task.Result, failed []task.Attempt) {
	best := failed[0]
	for _, a := range failed {
		if slices.Index(byProgress, a.Outcome) >= slices.Index(byProgress, best.Outcome) {
			best = a
		}
	}
	var names []string
	for _, a := range failed {
		name := string(a.Node)
		if n := c.node(a.Node); n != nil {
			name = cmp.Or(n.Name, name)
		}
		if a.Outcome == best.Outcome && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	nodes := "node"
	if len(names) > 1 {
		nodes = "nodes"
	}
	r.Outcome, r.Reason = best.Outcome, fmt.Sprintf("%s (on %s %s)", cmp.Or(best.Reason, string(best.Outcome)), nodes, strings.Join(names, ", "))
}
