package dispatch

import (
	"ecs/control/state"
	"ecs/control/state/restrict"
	"ecs/internal/task"
)

// maxQueuesRead limits the work of queuedOwners, which runs for every heartbeat of an agent. It is the most queues that
// one call examines. A queue holds the waiting tasks that have the same owner and need the same resources, features and
// placement. These tasks all fit on the same nodes, so only the first task of each queue is examined.
const maxQueuesRead = 256

// queuedOwners returns up to two owners whose waiting tasks could run on an unhealthy node once that node recovers. It
// returns nothing for a node that is healthy or drained.
//
// The node's agent needs these names when a sandbox has filled the node's disk. The agent gives the sandbox less time
// to free space if another owner is waiting for the node. Two names are enough to tell, because at most one of them is
// the sandbox's owner.
func queuedOwners(sn *state.Snapshot, id task.NodeID) (owners []string) {
	node := sn.Node(id)
	if node == nil || node.Unfit == "" || node.Drain {
		return nil
	}
	read := 0
	for owner := range sn.Owners() {
		for t := range sn.Heads(owner) {
			read++
			if mayRunOn(sn, node, t) {
				owners = append(owners, owner)
				break
			}
			if read >= maxQueuesRead {
				break
			}
		}
		if len(owners) == 2 || read >= maxQueuesRead {
			break
		}
	}
	return owners
}

// mayRunOn reports whether a task could be placed on a node if the node were healthy and empty.
func mayRunOn(sn *state.Snapshot, node *task.Node, t *task.Task) bool {
	withinQuota := state.Reached(sn.CeilingsOf(t.Owner), sn.WaitingOf(t.Owner).Held, t.Spec.Resources) == ""
	return withinQuota && restrict.Fits(node, t) && restrict.Against(sn.Pools(), node, t) == 0
}
