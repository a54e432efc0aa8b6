package failedstart

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"ecs/control/inventory"
	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// Normal placement favours broken nodes, because they are empty. After usualTries failures, a task is therefore
	// restricted to randomNodes nodes that are chosen at random. If 5% of the nodes are broken, only one task in
	// 160,000 gets nothing but broken nodes.
	usualTries, randomNodes = 2, 4
	// repairTime is how long a task whose start was interrupted waits before it may return to the same node.
	repairTime = 2 * time.Second
	// firstReturn is how long a task waits for capacity on other nodes before a node that has failed it may try again.
	// Each further failure makes the wait four times as long.
	firstReturn = 10 * time.Second
)

// View applies Table to waiting tasks at one moment. It caches what it has found out, so it must be replaced when the
// snapshot or the time changes. It must not be used concurrently.
type View struct {
	Memory   *Memory
	Snapshot *state.Snapshot
	Now      time.Time
	Images   *inventory.Index // Images says which nodes have an image. It may be nil.
	Nodes    Nodes            // Nodes is needed only by Filter and ProbeNode.

	extents map[Group]extent
}

// Nodes lists the nodes of a snapshot, and knows the decisions that the snapshot does not contain yet.
type Nodes interface {
	Len() int
	Node(i int) *task.Node
	// Takes reports whether a node accepts the task now, and has capacity for it.
	Takes(i int, t *task.Task) bool
	// AnySetAsideFor reports whether a node is set aside for the task.
	AnySetAsideFor(t *task.Task) bool
}

// Filter says whether a task may be placed on a node. A nil Filter allows all nodes.
type Filter func(*task.Node) bool

func noNode(*task.Node) bool { return false }

// historyOf returns the history of a waiting task, and the outage that affects the task. The history includes the nodes
// on which the task's source fails.
func (v *View) historyOf(t *task.Task) (history, outage) {
	h := v.Memory.historyOf(v.Snapshot, t, t.PassedOn())
	if h.mistake != nil {
		return h, outage{}
	}
	o := v.Memory.outageOf(t, v.Now)
	h.cutOff = o.nodes
	return h, o
}

// Preferred returns the nodes that are most likely to start a task. Unlike the result of Filter, they do not depend on
// how long the task has waited.
func (v *View) Preferred(t *task.Task) Filter {
	h, _ := v.historyOf(t)
	best := h.best()
	return func(n *task.Node) bool { return h.rankOf(n) <= best }
}

// Filter returns the nodes on which a task may be placed now. ProbeNode may name another one.
func (v *View) Filter(t *task.Task) Filter {
	h, _ := v.historyOf(t)
	if len(h.failed) == 0 {
		h.slow = v.Memory.slowNodes(t, v.Now)
	}
	if len(h.failed)+len(h.ofSource)+len(h.slow)+len(h.cutOff) == 0 && !v.Nodes.AnySetAsideFor(t) {
		return nil
	}
	best := h.best()
	switch {
	case best == ruledOut:
		return nil
	case best == cutOff:
		return noNode
	case v.backsOff(h):
		// As long as few nodes have failed, the task must not miss capacity that becomes free on another one.
		tried := make(map[task.NodeID]bool)
		for _, a := range h.ofSource {
			tried[a.Node] = true
		}
		return func(n *task.Node) bool { return len(tried) < sharedNodes && !tried[n.ID] && h.rankOf(n) <= best }
	case h.mistake != nil && (best > interruptedOnce || v.hasWaitedEnough(h)):
		// A second failure on the same node is final.
		return func(n *task.Node) bool { return !n.SetAsideFor(t) }
	case best == interruptedOnce && within(v.Now, h.lastFailure().EndedAt, repairTime):
		return noNode
	case h.mistake == nil && v.mayReturn(h):
		return func(n *task.Node) bool { return h.rankOf(n) <= best || !n.SetAsideFor(t) && !h.cutOff.has(n.ID) }
	}
	if drawn := v.drawnNodes(h); len(drawn) > 0 {
		return func(n *task.Node) bool { return slices.Contains(drawn, n.ID) }
	}
	return func(n *task.Node) bool { return h.rankOf(n) <= best }
}

// mayReturn reports whether a task has waited so long for other nodes that those which have failed it get another try.
func (v *View) mayReturn(h history) bool {
	if len(h.failed) == 0 {
		return false
	}
	last := h.lastFailure()
	if within(v.Now, last.EndedAt, firstReturn<<(2*(len(h.failed)-1))+last.EndedAt.Sub(last.PlacedAt)) {
		return false
	}
	if len(h.failed) >= usualTries && v.Nodes.Len() > usualTries+randomNodes {
		return true
	}
	// While an untried node has capacity, the choice must not fall on the emptiest node, which is the one that failed.
	for i := range v.Nodes.Len() {
		if v.Nodes.Takes(i, h.task) && h.rankOf(v.Nodes.Node(i)) == untried {
			return false
		}
	}
	return true
}

// drawnNodes returns the random nodes to which a task is restricted after several failures, or nil.
func (v *View) drawnNodes(h history) (ids []task.NodeID) {
	var drawn []int
	switch {
	case len(h.failed) >= usualTries:
		// The draw stays the same until these nodes have been tried, and the task waits for them if they are full.
		before := h
		before.failed = h.failed[:usualTries]
		drawn = v.draw(before, h.failed[0].Number)
	case len(h.ofSource) >= usualTries:
		drawn = v.draw(h, h.task.LastAttempt())
		drawn = slices.DeleteFunc(drawn, func(i int) bool { return !v.Nodes.Takes(i, h.task) })
	}
	for _, i := range drawn {
		if n := v.Nodes.Node(i); h.rankOf(n) == untried {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// draw returns the indexes of up to randomNodes untried nodes. The random choice is seeded with the task's ID and
// round. If an untried node has the image, the first result is such a node, because an operator may have loaded the
// image on only a few nodes.
func (v *View) draw(h history, round int) (drawn []int) {
	random := sha256.Sum256(fmt.Append(nil, h.task.ID, round))
	count := v.Nodes.Len()
	add := func(withImage bool) bool {
		from := int(binary.LittleEndian.Uint32(random[4*len(drawn):]) % uint32(count))
		for step := range count {
			i := (from + step) % count
			n := v.Nodes.Node(i)
			if slices.Contains(drawn, i) || withImage && !v.hasImage(n, h.task) {
				continue
			}
			if h.rankOf(n) == untried && h.mayWaitFor(n) {
				drawn = append(drawn, i)
				return true
			}
		}
		return false
	}
	add(true)
	for len(drawn) < randomNodes {
		if !add(false) {
			break
		}
	}
	return drawn
}

func (v *View) hasImage(n *task.Node, t *task.Task) bool {
	return v.Images != nil && v.Images.Has(v.Images.SlotOf(n.ID), t.Spec.PinnedImage())
}
