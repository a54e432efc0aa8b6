package state

import (
	"fmt"
	"slices"

	"ecs/internal/task"
)

// datasetReason returns the reason for a task that expires in the queue while nodes have withdrawn one of its data
// sets, or while no node offers one. Otherwise it returns "".
func (c *change) datasetReason(t *task.Task) string {
	if c.logVersion < logVersionDatasetReasons {
		return ""
	}
	limit := t.Spec.Timeouts.Queue
	var partly string
	for i, mount := range t.Spec.Datasets {
		switch usable, withdrawn, offered := c.countDataset(t.Owner, t.Spec.Datasets[i:i+1]); {
		case !offered, withdrawn > 0 && usable == 0:
			return fmt.Sprintf("the data set %s was not available on any node when the task's queue limit of %v was over",
				mount.Name, limit)
		case withdrawn > 0:
			partly = fmt.Sprintf("the data set %s was withdrawn on %d of its %d nodes, and no other node could take "+
				"the task within its queue limit of %v", mount.Name, withdrawn, withdrawn+usable, limit)
		}
	}
	return partly
}

// countDataset counts the nodes that accept tasks and have a data set for an owner. offered also covers all other
// nodes, and the machines that pools could add.
func (c *change) countDataset(owner string, mount []task.DatasetMount) (usable, withdrawn int, offered bool) {
	offered = slices.ContainsFunc(c.pools, func(p task.Pool) bool {
		return new(p.NewNode("")).MissingDataset(owner, mount) == ""
	})
	for n := range nodesIn(c.nodes.Current()) {
		if n.MissingDataset(owner, mount) != "" {
			continue
		}
		offered = true
		switch {
		case !n.AcceptsTasks():
		case n.WithdrawnDataset(mount) != "":
			withdrawn++
		default:
			usable++
		}
	}
	return usable, withdrawn, offered
}
