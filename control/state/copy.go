package state

import (
	"cmp"
	"time"

	"ecs/internal/task"
	"ecs/internal/version"
)

// Copied changes the state into that of a separate cluster for drills, with the identity cluster.
// It has neither the addresses of the original's nodes nor its gossip keys. Its unfinished work
// is cancelled, because the original runs that, with the same secrets. Only sandboxes whose files are all
// in the object store stay, and are paused. It loses the settings in unset. Recovered must follow.
func (s *Store) Copied(cluster string, now time.Time, unset ...string) *Snapshot {
	before := s.latest.Load()
	c := newChange(before, s.indexes, s.limits, before.index+1)
	// Most objects of a copy of a copy are those of the first original.
	c.cluster, c.copyOf = cluster, cmp.Or(before.copyOf, before.cluster)
	c.incarnation = 0 // see isNewCopy
	// Earlier releases, which would call the original's webhooks, refuse this log version.
	UseLogVersion{LogVersion: LogVersionCopies, Version: version.String()}.apply(c)
	c.now, c.logVersion = now, c.inUse.logVersion
	c.gossip.clear()
	c.signingKeys = nil
	c.settings = &Settings{Set: c.settings.Set}
	// On a machine of the original, the copy would write to the same audit log.
	ChangeSettings{Unset: append([]string{"audit_log"}, unset...)}.apply(c)
	// The commands for a rotation or a grant would otherwise change what the clouds know about the original.
	ChangeSettings{Unset: []string{IssuerSetting, GoogleProviderSetting, AWSRolePrefixSetting}}.apply(c)
	const reason = "cancelled because this cluster is a copy"
	for b := range before.Batches() {
		StopBatch{Batch: b.ID(), Outcome: task.Cancelled, Reason: reason}.apply(c)
	}
	for t := range before.Unfinished() {
		switch {
		case t.Paused != nil:
		case t.State == task.Pending && t.Saved != nil:
			c.pauseWaiting(t, task.PauseRequested, "it was paused because this cluster is a copy")
		default:
			Stop{Task: t.ID, Outcome: task.Cancelled, Reason: reason}.apply(c)
		}
	}
	for n := range before.Nodes() {
		unreachable := *n
		unreachable.GossipAddr, unreachable.OutputAddr = "", ""
		c.putNode(&unreachable)
		LoseNode{Node: n.ID, Epoch: n.Epoch, Left: true}.apply(c)
	}
	for held := range before.Spooled() {
		t, result := c.task(held.ID), *held.Result
		result.OutputAddr, result.OutputNode = "", ""
		c.put(t, withOutput(t, &result))
	}
	after, notify := c.commit()
	s.latest.Store(after)
	notify()
	return after
}

// isNewCopy reports whether a cluster is a copy that has not been recovered since it was made. None of its agents
// can then run a task without its knowledge.
func isNewCopy(copyOf string, incarnation uint64) bool { return copyOf != "" && incarnation == 1 }

// RegisteredSinceRecovery reports whether an agent has registered with this incarnation of the cluster.
func (sn *Snapshot) RegisteredSinceRecovery(id task.NodeID) bool {
	n := sn.Node(id)
	return n != nil && n.Epoch>>ordinalBits > sn.recoveredAt
}
