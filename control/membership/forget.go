package membership

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ecs/control/await"
	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// forgetLeft and forgetLost are how long agents stay listed after they have left or
	// were lost. A new leader counts from when it began to lead.
	forgetLeft = 10 * time.Minute
	forgetLost = 24 * time.Hour
	// maxGone limits the number of such agents, regardless of their age.
	maxGone = 500
	// goneInterval is how often they are checked.
	goneInterval = 30 * time.Second
	// maxForgotten limits the nodes in one command.
	maxForgotten = 100
)

// ForgetGone removes agents that left or were lost long ago, until ctx ends.
func (r *Roster) ForgetGone(ctx context.Context) error {
	seen := make(gone)
	tick := time.NewTicker(goneInterval)
	defer tick.Stop()
	for {
		if due := seen.due(r.cfg.Peers.Snapshot(), time.Now()); len(due) > 0 {
			if _, err := r.cfg.Peers.Propose(ctx, state.ForgetNodes{Nodes: due}, "remove nodes that are gone"); err != nil {
				return err
			}
		}
		if err := await.Signal(ctx, tick.C); err != nil {
			return err
		}
	}
}

// gone records, for each registration of an agent, when the leader first saw that it was gone.
type gone map[state.GoneNode]time.Time

// due returns the nodes to remove now: those without attempts that have been gone for
// long enough, and the oldest ones if there are too many.
func (g gone) due(sn *state.Snapshot, now time.Time) (due []state.GoneNode) {
	var waiting []state.GoneNode
	present := make(map[state.GoneNode]bool)
	for n := range sn.Nodes() {
		if n.Status != task.Left && n.Status != task.Lost || n.Attempts > 0 {
			continue
		}
		node := state.GoneNode{Node: n.ID, Epoch: n.Epoch}
		present[node] = true
		since, known := g[node]
		if !known {
			since = now
			g[node] = now
		}
		after := forgetLost
		if n.Status == task.Left {
			after = forgetLeft
		}
		if now.Sub(since) >= after {
			due = append(due, node)
		} else {
			waiting = append(waiting, node)
		}
	}
	for node := range g {
		if !present[node] {
			delete(g, node)
		}
	}
	if over := len(waiting) - maxGone; over > 0 {
		slices.SortFunc(waiting, func(a, b state.GoneNode) int { return cmp.Compare(a.Epoch, b.Epoch) })
		due = append(due, waiting[:over]...)
	}
	return due[:min(len(due), maxForgotten)]
}
