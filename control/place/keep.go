package place

import (
	"maps"
	"slices"
	"time"

	"ecs/internal/task"
)

const (
	// maxPassed is how many later tasks may be placed before a task that finds no room.
	// Then a node is kept free for it.
	maxPassed = 30
	// maxWatched limits the tasks that are counted so at the same time.
	maxWatched = 16
	// One of keptPart nodes may be kept free, and in a smaller cluster one.
	keptPart = 20
	// maxKept is the longest run limit of the tasks on a node that may be kept free: until they
	// have ended, nobody uses the rest of it.
	maxKept = time.Hour
)

// keeper keeps nodes free for tasks that would otherwise wait for ever, because smaller
// tasks use the room as soon as there is some.
type keeper struct {
	passed map[task.ID]int         // how many later tasks were placed before these
	kept   map[task.ID]task.NodeID // the nodes that take no other task
}

// countPassed counts the decisions for tasks that were accepted after those that found no
// room, and keeps nodes free for tasks that were passed over too often. complete: every
// waiting task was considered.
func (p *Planner) countPassed(decided []uint64, complete bool) {
	waits := make(map[task.ID]int, min(len(p.noRoom), maxWatched))
	for _, t := range p.noRoom[:min(len(p.noRoom), maxWatched)] {
		n := p.keeper.passed[t.ID]
		for _, seq := range decided {
			if seq > t.Seq {
				n++
			}
		}
		if n > maxPassed && !p.keepNode(t) {
			n = 0 // the search for a node reads many tasks, so it is not repeated each time
		}
		waits[t.ID] = n
	}
	if !complete {
		for id, n := range p.keeper.passed {
			if _, counted := waits[id]; !counted && len(waits) < maxWatched {
				waits[id] = n
			}
		}
	}
	p.keeper.passed = waits
	p.noRoom = p.noRoom[:0]
}

// keepNode keeps the node free that lacks the least room for the task. It returns false if there
// is none that will be free soon.
func (p *Planner) keepNode(t *task.Task) bool {
	if p.keeper.kept[t.ID] != "" || len(p.keeper.kept) > 0 && len(p.keeper.kept) >= len(p.c.hosts)/keptPart {
		return true
	}
	var best *host
	lack := func(s *host) float64 {
		return max(share(t.Spec.Resources.MilliCPU-s.free.MilliCPU, s.node.Capacity.MilliCPU),
			share(t.Spec.Resources.Memory-s.free.Memory, s.node.Capacity.Memory))
	}
	for _, z := range p.c.zones {
		for _, s := range z.nodes.hosts {
			if s.keptFor != "" || permanentObstacle(s.node, t) != "" {
				continue
			}
			better := best == nil || lack(s) < lack(best) || lack(s) == lack(best) && s.node.ID < best.node.ID
			if better && p.freeSoon(s) {
				best = s
			}
		}
	}
	if best == nil {
		return false
	}
	if p.keeper.kept == nil {
		p.keeper.kept = make(map[task.ID]task.NodeID)
	}
	p.keeper.kept[t.ID] = best.node.ID
	p.c.keep(best, t.ID)
	return true
}

// freeSoon reports whether every task on a node ends within maxKept.
func (p *Planner) freeSoon(s *host) bool {
	for t := range p.sn.On(s.node.ID) {
		if t.Spec.Timeouts.Run > maxKept {
			return false
		}
	}
	for _, d := range p.unsettled { // the order does not matter
		if d.long && d.node == s.node.ID {
			return false
		}
	}
	return true
}

// keptFor returns the node that is kept free for a task if it has room for it now, or nil.
func (p *Planner) keptFor(t *task.Task) *host {
	s := p.c.hosts[p.keeper.kept[t.ID]]
	if s == nil || s.keptFor != t.ID || !s.fits(t.Spec.Resources) {
		return nil
	}
	return s
}

// takeOver gives a task that finds no room the node that is kept free for another one of the
// same owner with the same need, which is not considered before this one is placed. It returns
// false if there is none.
func (p *Planner) takeOver(t *task.Task) bool {
	if len(p.keeper.kept) == 0 || p.keeper.kept[t.ID] != "" {
		return false
	}
	for _, id := range slices.Sorted(maps.Keys(p.keeper.kept)) {
		other, node := p.sn.Task(id), p.keeper.kept[id]
		if s := p.c.hosts[node]; s != nil && other != nil && other.Owner == t.Owner && other.Spec.Need() == t.Spec.Need() {
			delete(p.keeper.kept, id)
			p.keeper.kept[t.ID], s.keptFor = node, t.ID
			return true
		}
	}
	return false
}

// stopKeeping lets other tasks use the node that was kept free for a task.
func (p *Planner) stopKeeping(id task.ID) {
	node, kept := p.keeper.kept[id]
	if !kept {
		return
	}
	delete(p.keeper.kept, id)
	if s := p.c.hosts[node]; s != nil && s.keptFor == id {
		p.c.keep(s, "")
	}
}

// reviewKept gives up the nodes of tasks that no longer wait, and keeps the others free in
// a cluster that was read again.
func (p *Planner) reviewKept() {
	for id, node := range p.keeper.kept { // the order does not matter
		t, s := p.sn.Task(id), p.c.hosts[node]
		switch {
		case t == nil || t.State != task.Pending || t.BackingOff || s == nil || len(s.entries) == 0 || permanentObstacle(s.node, t) != "",
			p.reached(p.sn.CeilingsOf(t.Owner), p.sn.WaitingOf(t.Owner), t) != "":
			p.stopKeeping(id)
		case s.keptFor != id:
			p.c.keep(s, id)
		}
	}
}

// keep makes a node free for only one task, or for all if id is empty.
func (c *cluster) keep(s *host, id task.ID) {
	s.keptFor = id
	clear(s.zone.full)
	c.released = c.released || id == ""
	for _, at := range s.entries {
		at.tree.update(at.leaf)
	}
}
