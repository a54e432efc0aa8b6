package state

import (
	"iter"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// nodeEntry is a node with the last log entry that changed it.
type nodeEntry struct {
	id    task.NodeID
	index uint64
	node  *task.Node
}

func (a nodeEntry) less(b nodeEntry) bool { return a.id < b.id }

func (a nodeEntry) changedBefore(b nodeEntry) bool {
	return a.index < b.index || a.index == b.index && a.id < b.id
}

func nodesIn(in tree.Sorted[nodeEntry]) iter.Seq[*task.Node] {
	return func(yield func(*task.Node) bool) {
		in.Scan(func(e nodeEntry) bool { return yield(e.node) })
	}
}

// node finds a node, with all reservations so far, or returns nil.
func (c *change) node(id task.NodeID) *task.Node {
	if n := c.reserved[id]; n != nil {
		return n
	}
	return c.nodeByID[id].node
}

// reserve adds (sign 1) or subtracts (sign -1) the resources of one attempt. commit stores
// the changed node at the end of the log entry.
func (c *change) reserve(id task.NodeID, r task.Resources, sign int64) {
	n := *c.node(id)
	n.Reserved = n.Reserved.Plus(sign, n.Reserves(r))
	n.Attempts += int(sign)
	c.reserved[id] = &n
}

// countAgain corrects the reservations of n, the new record of the node old, if it has begun or ceased to
// overbook. That happens when its agent is upgraded or downgraded under running tasks.
func (c *change) countAgain(old, n *task.Node) {
	if old.Overbooks() == n.Overbooks() {
		return
	}
	n.Reserved = task.Capacity{}
	for _, t := range c.liveOn(n.ID) {
		n.Reserved = n.Reserved.Plus(1, n.Reserves(t.Spec.Resources))
	}
}

func (c *change) storeReserved() {
	for _, n := range c.reserved { // the order does not matter
		c.putNode(n)
	}
}

// putNode adds or replaces a node. n must include the reservations that c.node returns.
func (c *change) putNode(n *task.Node) {
	delete(c.reserved, n.ID)
	if last, known := c.nodeByID[n.ID]; known {
		c.touched.Remove(last)
	} else {
		// The node gets an entry of its own in this tree. Without it, watchers of a node
		// that runs nothing would be woken by tasks of nodes next to it in the tree.
		c.on.Insert(nodePrefix(n.ID), nil)
	}
	e := nodeEntry{id: n.ID, index: c.index, node: n}
	c.nodeByID[n.ID] = e
	c.nodes.Insert(e)
	c.touched.Insert(e)
}

// dropNode removes a node without live attempts.
func (c *change) dropNode(id task.NodeID) {
	last := c.nodeByID[id]
	delete(c.reserved, id)
	delete(c.nodeByID, id)
	c.nodes.Remove(last)
	c.touched.Remove(last)
	c.on.Delete(nodePrefix(id))
}

// nodePrefix is the prefix of the keys of a node's live tasks. It ends with a zero byte, which
// no node ID contains, so that the prefix of n1 does not match the keys of n10.
func nodePrefix(node task.NodeID) []byte { return append([]byte(node), 0) }

func liveKey(node task.NodeID, id task.ID) []byte { return append(nodePrefix(node), id...) }
