package place

import (
	"slices"
	"time"

	"ecs/internal/task"
)

const (
	// One of keptPart nodes may be kept free, in a smaller cluster one, and never more than
	// maxKeptNodes.
	keptPart     = 20
	maxKeptNodes = 16
	// maxKept is the longest run limit of the tasks whose end a node is kept free for: until they
	// have ended, nobody uses the rest of it.
	maxKept = time.Hour
)

// keptNode is a node that takes only one task, which would otherwise wait for ever because
// smaller tasks use the room as soon as there is some.
type keptNode struct {
	node task.NodeID
	task *task.Task
}

// keptAt returns the position in Planner.kept of the node for a task, or -1.
func (p *Planner) keptAt(id task.ID) int {
	return slices.IndexFunc(p.kept, func(k keptNode) bool { return k.task.ID == id })
}

func (p *Planner) mayKeepMore() bool {
	return len(p.kept) < min(max(1, len(p.c.hosts)/keptPart), maxKeptNodes)
}

// nodeToKeep returns the node that lacks the least room for the task, of those that will have
// the room soon, or nil. It reads all nodes.
func (p *Planner) nodeToKeep(t *task.Task) *host {
	var best *host
	var least float64
	r := t.Spec.Resources
	for _, z := range p.c.zones {
		for _, s := range z.nodes.hosts {
			lack := max(share(r.MilliCPU-s.free.MilliCPU, s.node.Capacity.MilliCPU), share(r.Memory-s.free.Memory, s.node.Capacity.Memory))
			better := best == nil || lack < least || lack == least && s.node.ID < best.node.ID
			if better && s.keptFor == "" && permanentObstacle(s.node, t) == "" && p.roomSoon(s, r) {
				best, least = s, lack
			}
		}
	}
	return best
}

// roomSoon reports whether a node has room beside its tasks that may run for longer than maxKept.
func (p *Planner) roomSoon(s *host, r task.Resources) bool {
	later := task.Node{Capacity: s.node.Capacity}
	stays := func(long task.Resources) {
		later.Reserved.MilliCPU += long.MilliCPU
		later.Reserved.Memory += long.Memory
		later.Reserved.Pids += long.Pids
	}
	for t := range p.sn.On(s.node.ID) {
		if t.Spec.Timeouts.Run > maxKept {
			stays(t.Spec.Resources)
		}
	}
	for _, d := range p.unsettled { // the order does not matter
		if d.long && d.node == s.node.ID {
			stays(d.resources)
		}
	}
	return later.HasRoom(r)
}

func (p *Planner) startKeeping(s *host, t *task.Task) {
	p.kept = append(p.kept, keptNode{node: s.node.ID, task: t})
	p.c.keep(s, t.ID)
}

// keptFor returns the node that is kept free for a task if it has room for it now, or nil.
func (p *Planner) keptFor(t *task.Task) *host {
	at := p.keptAt(t.ID)
	if at < 0 {
		return nil
	}
	s := p.c.hosts[p.kept[at].node]
	if s == nil || s.keptFor != t.ID || !s.fits(t.Spec.Resources) {
		return nil
	}
	return s
}

// takeOver gives a task that finds no room the node that is kept free for another one of the
// same owner with the same need, which is not considered before this one is placed. It returns
// false if there is none.
func (p *Planner) takeOver(t *task.Task) bool {
	if p.keptAt(t.ID) >= 0 {
		return false
	}
	for i, k := range p.kept {
		if s := p.c.hosts[k.node]; s != nil && k.task.Owner == t.Owner && k.task.Spec.Need() == t.Spec.Need() {
			p.passes.transfer(k.task.ID, t.ID)
			p.kept[i].task, s.keptFor = t, t.ID
			return true
		}
	}
	return false
}

// stopKeeping lets all tasks use the kept nodes for which over returns true. It reports whether
// there were any.
func (p *Planner) stopKeeping(over func(keptNode) bool) bool {
	had := len(p.kept)
	p.kept = slices.DeleteFunc(p.kept, func(k keptNode) bool {
		if !over(k) {
			return false
		}
		if s := p.c.hosts[k.node]; s != nil && s.keptFor == k.task.ID {
			p.c.keep(s, "")
		}
		return true
	})
	return len(p.kept) < had
}

// reviewKept gives up the nodes of tasks that no longer wait for room, and keeps the others free
// in a cluster that was read again.
func (p *Planner) reviewKept() {
	p.stopKeeping(func(k keptNode) bool {
		t, s := p.sn.Task(k.task.ID), p.c.hosts[k.node]
		return t == nil || t.State != task.Pending || t.BackingOff || s == nil || len(s.entries) == 0 || permanentObstacle(s.node, t) != "" ||
			p.reached(p.sn.CeilingsOf(t.Owner), p.sn.WaitingOf(t.Owner), t) != ""
	})
	for _, k := range p.kept {
		if s := p.c.hosts[k.node]; s.keptFor != k.task.ID {
			p.c.keep(s, k.task.ID)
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
