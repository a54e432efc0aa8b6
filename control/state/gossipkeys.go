package state

import (
	"bufio"
	"fmt"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"

	"ecs/control/state/tree"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// The steps of a rotation of the gossip key. The next step begins when every present node
// has confirmed the current one. So no node receives messages under a key that it does
// not have.
const (
	RotationAdd    = "add"    // the old key encrypts, both decrypt
	RotationUse    = "use"    // the new key encrypts, both decrypt
	RotationRemove = "remove" // only the new key is left
)

// GossipKey is one key, encrypted with the seal key.
type GossipKey struct {
	ID     string // a hash of the key
	Sealed []byte
}

// GossipKeys is the key ring that every node uses for gossip. It is immutable: a change
// replaces it.
type GossipKeys struct {
	Version uint64      // grows with every change of the ring, also after a recovery
	Ring    []GossipKey // the first encrypts, all decrypt
	Step    string      // of the rotation in progress; empty: none
	// The following fields are about the last rotation.
	StartedAt, EndedAt time.Time
	StartedBy          string   // the API key that requested it
	Skipped            []string // IDs of absent nodes that it did not wait for
}

// Next is the key that the rotation in progress introduces, or the zero key.
func (g *GossipKeys) Next() GossipKey {
	switch g.Step {
	case "":
		return GossipKey{}
	case RotationAdd:
		return g.Ring[len(g.Ring)-1]
	}
	return g.Ring[0]
}

// GossipKeys returns the key ring, or nil if the key was never rotated: every node then
// has the key from a file.
func (sn *Snapshot) GossipKeys() *GossipKeys {
	g, _ := sn.ring.Get(ringKey)
	return g
}

// GossipVersion is the newest version of the ring that a node has confirmed since the
// last rotation began, or 0.
func (sn *Snapshot) GossipVersion(node string) uint64 {
	v, _ := sn.holders.Get([]byte(node))
	return v
}

// WatchGossipKeys returns a channel that closes when the ring changes or a rotation
// reaches its next step.
func (sn *Snapshot) WatchGossipKeys() <-chan struct{} { return sn.ring.WatchPrefix(nil) }

// WatchGossipHolders returns a channel that closes when a node confirms a ring.
func (sn *Snapshot) WatchGossipHolders() <-chan struct{} { return sn.holders.WatchPrefix(nil) }

// gossipRecord is the part of a snapshot about gossip keys.
type gossipRecord struct {
	ring    tree.Radix[*GossipKeys] // at most one value, at ringKey
	holders tree.Radix[uint64]      // the version that each node has confirmed
}

var ringKey = []byte("ring")

func emptyGossip() gossipRecord {
	return gossipRecord{ring: tree.NewRadix[*GossipKeys](), holders: tree.NewRadix[uint64]()}
}

// records iterates over the snapshot records of this part, in a fixed order.
func (g gossipRecord) records() iter.Seq[*ecsv1.SnapshotRecord] {
	return func(yield func(*ecsv1.SnapshotRecord) bool) {
		for keys := range g.ring.Values(nil) {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_GossipKeys{GossipKeys: fromGossipKeys(keys)}}) {
				return
			}
		}
		for node, version := range g.holders.From(nil) {
			m := &ecsv1.GossipHolder{Node: string(node), Version: version}
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_GossipHolder{GossipHolder: m}}) {
				return
			}
		}
	}
}

// gossipChange collects the changes of one log entry to this part.
type gossipChange struct {
	ring        tree.Txn[*GossipKeys]
	holders     tree.Txn[uint64]
	holderCount *int
}

func (g gossipRecord) change() gossipChange {
	return gossipChange{ring: g.ring.Txn(), holders: g.holders.Txn(), holderCount: new(g.holders.Len())}
}

func (g gossipChange) commit() gossipRecord {
	return gossipRecord{ring: g.ring.Commit(), holders: g.holders.Commit()}
}

func (g gossipChange) notify() { g.ring.Notify(); g.holders.Notify() }

func (g gossipChange) clear() {
	g.ring.Clear()
	g.forgetHolders()
}

func (g gossipChange) forgetHolders() {
	g.holders.Clear()
	*g.holderCount = 0
}

func (g gossipChange) keys() *GossipKeys {
	keys, _ := g.ring.Get(ringKey)
	return keys
}

func (g gossipChange) put(keys GossipKeys) { g.ring.Insert(ringKey, &keys) }

// confirm stores the version that a node has confirmed. It returns false if there are too
// many nodes.
func (g gossipChange) confirm(node string, version uint64) bool {
	if _, known := g.holders.Get([]byte(node)); !known {
		if *g.holderCount >= maxHolders {
			return false
		}
		*g.holderCount++
	}
	g.holders.Insert([]byte(node), version)
	return true
}

// readGossipKeys reads what gossipRecord.records wrote.
func (c *change) readGossipKeys(r *bufio.Reader, h *ecsv1.SnapshotHeader) error {
	var m ecsv1.SnapshotRecord
	if h.GetGossipKeys() {
		if err := protodelim.UnmarshalFrom(r, &m); err != nil {
			return fmt.Errorf("gossip keys: %w", err)
		}
		keys := toGossipKeys(m.GetGossipKeys())
		if err := keys.validate(); err != nil {
			return fmt.Errorf("gossip keys: %w", err)
		}
		c.gossip.put(keys)
	}
	return readRecords(r, h.GetGossipHolders(), "gossip holder", func(m *ecsv1.SnapshotRecord) error {
		holder := m.GetGossipHolder()
		if holder.GetNode() == "" || holder.GetVersion() == 0 || !c.gossip.confirm(holder.GetNode(), holder.GetVersion()) {
			return fmt.Errorf("%q with version %d, or another record in its place", holder.GetNode(), holder.GetVersion())
		}
		return nil
	})
}

// validate checks what the rest of this package relies on.
func (g *GossipKeys) validate() error {
	want := 1
	if g.Step == RotationAdd || g.Step == RotationUse {
		want = 2
	}
	known := g.Step == "" || slices.Contains([]string{RotationAdd, RotationUse, RotationRemove}, g.Step)
	if g.Version == 0 || !known || len(g.Ring) != want {
		return fmt.Errorf("version %d, step %q and a ring of %d keys", g.Version, g.Step, len(g.Ring))
	}
	for _, k := range g.Ring {
		if !k.valid() {
			return fmt.Errorf("key %q of %d sealed bytes", k.ID, len(k.Sealed))
		}
	}
	return nil
}

func (k GossipKey) valid() bool { return k.ID != "" && len(k.Sealed) > 0 }

func fromGossipKey(k GossipKey) *ecsv1.GossipKey {
	return &ecsv1.GossipKey{Id: k.ID, Sealed: k.Sealed}
}

func toGossipKey(m *ecsv1.GossipKey) GossipKey {
	return GossipKey{ID: m.GetId(), Sealed: m.GetSealed()}
}

func fromGossipKeys(g *GossipKeys) *ecsv1.GossipKeys {
	m := &ecsv1.GossipKeys{Version: g.Version, Step: g.Step, StartedAt: wire.FromTime(g.StartedAt), StartedBy: g.StartedBy,
		EndedAt: wire.FromTime(g.EndedAt), Skipped: g.Skipped}
	for _, k := range g.Ring {
		m.Ring = append(m.Ring, fromGossipKey(k))
	}
	return m
}

func toGossipKeys(m *ecsv1.GossipKeys) GossipKeys {
	g := GossipKeys{Version: m.GetVersion(), Step: m.GetStep(), StartedAt: wire.ToTime(m.GetStartedAt()), StartedBy: m.GetStartedBy(),
		EndedAt: wire.ToTime(m.GetEndedAt()), Skipped: m.GetSkipped()}
	for _, k := range m.GetRing() {
		g.Ring = append(g.Ring, toGossipKey(k))
	}
	return g
}
