package state

import (
	"fmt"

	"ecs/internal/access"
	"ecs/internal/task"
)

func (cmd Register) apply(c *change) Outcome {
	n := cmd.Node
	if !validNodeID(n.ID) {
		return refuse(task.CodeBadRequest, "a node needs an id without a zero byte")
	}
	n.Epoch = c.nextSeq()
	n.RegisteredAt = c.now
	n.Reserved, n.Attempts, n.SetAside = task.Capacity{}, 0, nil
	if old := c.node(n.ID); old != nil {
		n.Drain = old.Drain
		n.Reserved, n.Attempts = old.Reserved, old.Attempts
		c.countAgain(old, &n)
	}
	n.Status = readyOrDraining(n.Drain)
	c.putNode(&n)

	out := Outcome{}
	claimed := make(map[task.AttemptID]bool, len(cmd.Running))
	for _, id := range cmd.Running {
		c.reclaim(id, &n)
		if t := c.liveTask(id); t == nil || t.Live().Node != n.ID {
			out.Forget = append(out.Forget, id)
			continue
		}
		claimed[id] = true
	}
	for _, t := range c.liveOn(n.ID) {
		if id := t.Live().AttemptID(t.ID); !claimed[id] {
			c.loseAttempt(t, task.CameBackReason)
			out.Lost = append(out.Lost, id)
		}
	}
	out.Node = c.node(n.ID)
	return out
}

// readyOrDraining is the status of a node that has a valid lease.
func readyOrDraining(drain bool) task.NodeStatus {
	if drain {
		return task.Draining
	}
	return task.Ready
}

func (cmd LoseNode) apply(c *change) Outcome {
	old := c.node(cmd.Node)
	if old == nil || old.Epoch != cmd.Epoch {
		out := refuse(task.CodeStale, fmt.Sprintf("epoch %d of node %s is over", cmd.Epoch, cmd.Node))
		out.Node = old
		return out
	}
	n := *old
	reason := fmt.Sprintf("node %s was not heard from for longer than the lease", n.ID)
	switch {
	case cmd.Left:
		n.Status = task.Left
		reason = task.LeftReason(n.ID)
	case n.Status != task.Left:
		n.Status = task.Lost
	}
	c.putNode(&n)

	var out Outcome
	for _, t := range c.liveOn(n.ID) {
		if !cmd.Left && t.Spec.Lease > cmd.Lease {
			continue // its program may still run; LoseAttempt ends it later
		}
		out.Lost = append(out.Lost, t.Live().AttemptID(t.ID))
		c.loseAttempt(t, reason)
	}
	out.Node = c.node(n.ID)
	return out
}

func (cmd SetNode) apply(c *change) Outcome {
	if cmd.ExpireSetAside {
		c.expireSetAside(cmd.Node)
	}
	old := c.node(cmd.Node)
	if old == nil {
		return refuse(task.CodeNotFound, "no such node")
	}
	n := *old
	if (cmd.Unfit != nil || cmd.Description != nil) && cmd.Epoch != n.Epoch {
		out := refuse(task.CodeStale, fmt.Sprintf("epoch %d of node %s is over", cmd.Epoch, cmd.Node))
		out.Node = old
		return out
	}
	if d := cmd.Description; d != nil && c.logVersion >= LogVersionLabels {
		n.Attributes, n.Version, n.Engine = d.Attributes, d.Version, d.Engine
		c.countAgain(old, &n)
	}
	if d := cmd.Description; d != nil && c.logVersion >= LogVersionCapacity {
		n.Capacity = d.Capacity // attempts that no longer fit continue
	}
	if cmd.Unfit != nil {
		n.Unfit = *cmd.Unfit
	}
	if cmd.Drain != nil {
		n.Drain = *cmd.Drain
		if !n.Drain && c.logVersion >= logVersionUndrainClears {
			n.SetAside = nil
		}
		if n.Status == task.Ready || n.Status == task.Draining {
			n.Status = readyOrDraining(n.Drain)
		}
	}
	c.putNode(&n)
	return Outcome{Node: &n}
}

// OpenTo reports whether a node runs tasks of an owner: it is reserved for nobody, or for that team.
func OpenTo(n *task.Node, owner string) bool {
	team := n.Team()
	return team == "" || access.TeamOwner(team) == owner
}
