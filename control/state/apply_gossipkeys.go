package state

import (
	"fmt"
	"slices"
	"time"

	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// Limits on what is stored about a rotation.
const (
	maxHolders = 100_000
	maxSkipped = 1_000 // IDs; more nodes may be skipped than are listed
)

// RotateGossipKey begins a rotation: it adds the new key to the ring. Old is the key in
// use; it is ignored if the replicated state already has a ring. Version is that of the
// ring which the proposer saw, 0 for none, so that a repeated command does not begin a
// second rotation.
type RotateGossipKey struct {
	Old, New GossipKey
	Version  uint64
	By       string // the API key that asks
}

// ConfirmGossipKey reports that a node has stored a version of the ring and uses it.
type ConfirmGossipKey struct {
	Node    string
	Version uint64
}

// AdvanceGossipKey ends the current step of a rotation. Skipped are absent nodes, which
// get the ring when they return. All other known nodes must have confirmed the ring.
type AdvanceGossipKey struct {
	Version uint64
	Step    string
	Skipped []string
}

func (cmd RotateGossipKey) apply(c *change) Outcome {
	g := c.gossip.keys()
	var version uint64
	old := cmd.Old
	if g != nil {
		version, old = g.Version, g.Ring[0]
	}
	switch {
	case !cmd.New.valid() || !old.valid() || g == nil && old.ID == cmd.New.ID:
		return refuse(task.CodeBadRequest, "a rotation needs a sealed key in use and a new one")
	case g != nil && (g.Next().ID == cmd.New.ID || old.ID == cmd.New.ID):
		return Outcome{Existed: true}
	case g != nil && g.Step != "":
		return refuse(task.CodeRotation, fmt.Sprintf("a rotation to the key %s is in progress since %s (by %s), at the step %q; "+
			"only one is possible at a time: finish it with `ecsctl cluster rotate-gossip-key --follow`",
			g.Next().ID, g.StartedAt.Format(time.RFC3339), g.StartedBy, g.Step))
	case version != cmd.Version:
		return refuse(task.CodeRotation, "the key was rotated in the meantime; repeat the request if you want another rotation")
	}
	c.gossip.forgetHolders()
	c.gossip.put(GossipKeys{Version: c.nextRingVersion(version), Ring: []GossipKey{old, cmd.New}, Step: RotationAdd,
		StartedAt: c.now, StartedBy: cmd.By})
	return Outcome{}
}

// nextRingVersion returns a version greater than any that this or an earlier incarnation
// of the cluster can have used.
func (c *change) nextRingVersion(version uint64) uint64 {
	return max(version, c.incarnation<<32) + 1
}

// renewRing gives the ring of a recovered cluster a new version, so that every node
// accepts it, also nodes with a newer ring that the recovered state does not know.
func (c *change) renewRing() {
	g := c.gossip.keys()
	if g == nil {
		return
	}
	next := *g
	next.Version = c.nextRingVersion(g.Version)
	c.gossip.forgetHolders()
	c.gossip.put(next)
}

func (cmd ConfirmGossipKey) apply(c *change) Outcome {
	g := c.gossip.keys()
	if cmd.Node == "" || cmd.Version == 0 || g == nil || cmd.Version > g.Version {
		return refuse(task.CodeStale, "the cluster has no such version of the gossip keys")
	}
	if held, _ := c.gossip.holders.Get([]byte(cmd.Node)); held >= cmd.Version {
		return Outcome{Existed: true}
	}
	if !c.gossip.confirm(cmd.Node, cmd.Version) {
		return refuse(task.CodeTooMany, "too many nodes have confirmed the gossip keys")
	}
	return Outcome{}
}

func (cmd AdvanceGossipKey) apply(c *change) Outcome {
	g := c.gossip.keys()
	if g == nil || g.Step == "" || g.Version != cmd.Version || g.Step != cmd.Step {
		return Outcome{Existed: true} // this step is over already
	}
	for n := range nodesIn(c.nodes.Current()) {
		held, _ := c.gossip.holders.Get([]byte(n.ID))
		if held < g.Version && n.Status != task.Left && !slices.Contains(cmd.Skipped, string(n.ID)) {
			return refuse(task.CodeStale, fmt.Sprintf("node %s has not confirmed the gossip keys", n.ID))
		}
	}
	next := *g
	next.Skipped = union(g.Skipped, cmd.Skipped)
	switch g.Step {
	case RotationAdd:
		next.Step, next.Version, next.Ring = RotationUse, c.nextRingVersion(g.Version), []GossipKey{g.Ring[1], g.Ring[0]}
	case RotationUse:
		next.Step, next.Version, next.Ring = RotationRemove, c.nextRingVersion(g.Version), g.Ring[:1:1]
	default:
		next.Step, next.EndedAt = "", c.now
	}
	c.gossip.put(next)
	return Outcome{}
}

// union returns the distinct names of both, sorted, and at most maxSkipped.
func union(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	all = slices.Compact(all)
	return all[:min(len(all), maxSkipped)]
}

// gossipKeysToWire converts the commands of this file.
func gossipKeysToWire(c Command, m *ecsv1.Command) {
	switch c := c.(type) {
	case RotateGossipKey:
		m.Kind = &ecsv1.Command_RotateGossipKey{RotateGossipKey: &ecsv1.RotateGossipKey{
			Old: fromGossipKey(c.Old), New: fromGossipKey(c.New), By: c.By, Version: c.Version}}
	case ConfirmGossipKey:
		m.Kind = &ecsv1.Command_ConfirmGossipKey{ConfirmGossipKey: &ecsv1.ConfirmGossipKey{Node: c.Node, Version: c.Version}}
	case AdvanceGossipKey:
		m.Kind = &ecsv1.Command_AdvanceGossipKey{AdvanceGossipKey: &ecsv1.AdvanceGossipKey{Version: c.Version, Step: c.Step, Skipped: c.Skipped}}
	}
}

// gossipKeysFromWire is its inverse. It returns nil for every other command.
func gossipKeysFromWire(m *ecsv1.Command) Command {
	switch k := m.GetKind().(type) {
	case *ecsv1.Command_RotateGossipKey:
		r := k.RotateGossipKey
		return RotateGossipKey{Old: toGossipKey(r.GetOld()), New: toGossipKey(r.GetNew()), By: r.GetBy(), Version: r.GetVersion()}
	case *ecsv1.Command_ConfirmGossipKey:
		return ConfirmGossipKey{Node: k.ConfirmGossipKey.GetNode(), Version: k.ConfirmGossipKey.GetVersion()}
	case *ecsv1.Command_AdvanceGossipKey:
		a := k.AdvanceGossipKey
		return AdvanceGossipKey{Version: a.GetVersion(), Step: a.GetStep(), Skipped: a.GetSkipped()}
	}
	return nil
}
