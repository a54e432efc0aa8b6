package history

import (
	"math/bits"
	"slices"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// keptAttempts is how many of a node's last attempts are remembered.
	keptAttempts = 20
	// fewestAttempts is how many attempts it takes to suspect a node, on it and on the others.
	fewestAttempts = 5
)

// nodeRecord says how a node's last attempts have ended.
type nodeRecord struct {
	ended  int
	failed uint32 // one bit for each attempt, the newest in the lowest
	minute int64  // of the newest
	// ignored is how many of History.successes were before the node's failures began, or are its own.
	ignored int
}

// mostlyFails reports whether at least three quarters of enough attempts have failed.
func (r nodeRecord) mostlyFails() bool {
	failed := bits.OnesCount32(r.failed)
	return failed >= fewestAttempts && 4*failed >= 3*r.ended
}

// sayNothing are the outcomes that say nothing about how a node runs programs.
var sayNothing = []task.Outcome{task.Cancelled, task.Paused, task.NodeLost, task.ImageNotFound, task.ImageDenied, task.ImageInvalid}

// countAttempts adds the attempts of a finished task to the records of their nodes.
func (h *History) countAttempts(t *task.Task) {
	for i := range t.Attempts {
		a := &t.Attempts[i]
		if slices.Contains(sayNothing, a.Outcome) || minuteOf(a.EndedAt) < h.first {
			continue
		}
		r := h.nodes[a.Node]
		r.ended, r.minute = min(keptAttempts, r.ended+1), minuteOf(t.FinishedAt)
		r.failed = r.failed << 1 & (1<<keptAttempts - 1)
		if r.failed == 0 {
			r.ignored = h.successes
		}
		if i < len(t.Attempts)-1 || !t.Result.Succeeded() {
			r.failed |= 1
		} else {
			h.successes, r.ignored = h.successes+1, r.ignored+1
		}
		h.nodes[a.Node] = r
	}
}

// Nodes returns how the last attempts have ended on each node that had any in the last hour.
func (h *History) Nodes() map[task.NodeID]api.RecentAttempts {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetOld(h.now())
	ended, failed := 0, 0
	for _, r := range h.nodes {
		if !r.mostlyFails() { // two bad nodes must not excuse each other
			ended, failed = ended+r.ended, failed+bits.OnesCount32(r.failed)
		}
	}
	all := make(map[task.NodeID]api.RecentAttempts, len(h.nodes))
	for id, r := range h.nodes {
		own := api.RecentAttempts{Ended: r.ended, Failed: bits.OnesCount32(r.failed)}
		// If the other nodes fail too, or have run nothing in the meantime, the tasks are the likelier cause.
		own.Suspect = r.mostlyFails() && ended > 0 && 4*failed <= ended && h.successes-r.ignored >= fewestAttempts
		all[id] = own
	}
	return all
}
