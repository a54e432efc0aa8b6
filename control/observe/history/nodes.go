package history

import (
	"math/bits"
	"slices"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

// keptAttempts is how many of a node's last attempts are remembered.
const keptAttempts = 20

// nodeRecord says how a node's last attempts have ended.
type nodeRecord struct {
	ended  int
	failed uint32    // one bit for each attempt, the newest in the lowest
	at     time.Time // when the task of the newest has finished
}

// sayNothing are the outcomes that say nothing about how a node runs programs.
var sayNothing = []task.Outcome{task.Cancelled, task.Paused, task.NodeLost, task.ImageNotFound, task.ImageDenied, task.ImageInvalid}

// countAttempts adds the attempts of a finished task to the records of their nodes.
func (h *History) countAttempts(t *task.Task) {
	for i := range t.Attempts {
		a := &t.Attempts[i]
		if slices.Contains(sayNothing, a.Outcome) || a.EndedAt.Before(h.hour) {
			continue
		}
		r := h.nodes[a.Node]
		r.ended, r.at = min(keptAttempts, r.ended+1), t.FinishedAt
		r.failed = r.failed << 1 & (1<<keptAttempts - 1)
		if i < len(t.Attempts)-1 || !t.Result.Succeeded() {
			r.failed |= 1
		}
		h.nodes[a.Node] = r
	}
}

// Nodes returns how the last attempts have ended on each node that had any in the last hour.
func (h *History) Nodes() map[task.NodeID]api.RecentAttempts {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetOld(h.now())
	all := make(map[task.NodeID]api.RecentAttempts, len(h.nodes))
	for id, r := range h.nodes {
		all[id] = api.RecentAttempts{Ended: r.ended, Failed: bits.OnesCount32(r.failed)}
	}
	return all
}
