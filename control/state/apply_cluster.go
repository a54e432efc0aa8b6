package state

import (
	"cmp"

	"ecs/internal/task"
)

func (cmd Found) apply(c *change) Outcome {
	c.cluster = cmp.Or(c.cluster, cmd.Cluster)
	return Outcome{}
}

func (cmd ForgetNodes) apply(c *change) Outcome {
	for _, gone := range cmd.Nodes {
		n := c.node(gone.Node)
		if n == nil || n.Epoch != gone.Epoch || n.Attempts > 0 || n.Status != task.Lost && n.Status != task.Left {
			continue
		}
		c.dropNode(n.ID)
	}
	return Outcome{}
}

// Recovered changes the state so that one survivor of a lost majority can continue the
// cluster alone, as a new incarnation. index must be greater than any that the old
// cluster can have reached. recovery identifies this recovery, and must be unique.
//
// Every registration and live attempt gets a new epoch, so that attempt IDs of the old
// incarnation are refused, and no call reaches a container before its agent has joined. The agents
// then register again, keep their sandboxes (see task.Recovery), and end their other attempts. A task
// that is pending in this state may be running somewhere: see Snapshot.Uncertain.
//
// All join tokens are deleted: one that was used after the survivor's last log entry
// would be valid again. So are the pools, because tasks would wait for their machines in vain if
// no scaler serves the new incarnation. One that does reports them again.
func (s *Store) Recovered(index uint64, recovery string) *Snapshot {
	before := s.latest.Load()
	c := newChange(before, s.indexes, s.limits, index)
	c.incarnation++
	c.recovery, c.recoveredAt = recovery, index
	c.access.tokens.Clear()
	c.pools = nil
	c.recoverSigningKeys()
	c.seekSandboxes()
	for n := range before.Nodes() {
		c.ordinal = (c.ordinal + 1) % MaxCommands
		renewed := *n
		renewed.Epoch = c.nextSeq()
		c.putNode(&renewed)
		for _, t := range c.liveOn(n.ID) {
			next := *t
			next.Attempts = append([]task.Attempt(nil), t.Attempts...)
			next.Attempts[len(next.Attempts)-1].Epoch = renewed.Epoch
			c.put(t, &next)
		}
	}
	c.renewRing()
	c.recoverBackups()
	c.recoverSchedules()
	after, notify := c.commit()
	s.latest.Store(after)
	notify()
	return after
}
