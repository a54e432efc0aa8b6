package state

import (
	"encoding/hex"
	"fmt"
	"iter"
	"slices"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// accessRecord is the part of a snapshot about API keys, join tokens and revocations.
type accessRecord struct {
	keysByID tree.Radix[*access.Key]
	ceilings tree.Radix[*access.Ceilings] // of the keys, by owner; only owners that have some
	tokens   tree.Radix[*access.Token]    // by Hash
	revoked  tree.Radix[*access.Revoked]  // by revokedKey
	rules    tree.Radix[*access.Key]      // the keys that are access rules and are not revoked, by ID
	blocks   tree.Radix[*access.Block]    // by Person
}

func emptyAccess() accessRecord {
	return accessRecord{keysByID: tree.NewRadix[*access.Key](), ceilings: tree.NewRadix[*access.Ceilings](),
		tokens: tree.NewRadix[*access.Token](), revoked: tree.NewRadix[*access.Revoked](),
		rules: tree.NewRadix[*access.Key](), blocks: tree.NewRadix[*access.Block]()}
}

// Key finds an API key, including revoked ones and those of people (see access.Rule), or returns nil.
func (sn *Snapshot) Key(id string) *access.Key {
	return findKey(sn.keysByID, sn.blocks, sn.cluster, id)
}

// Keys iterates over all stored API keys, by ID.
func (sn *Snapshot) Keys() iter.Seq[*access.Key] { return sn.keysByID.Values(nil) }

// KeyCount is the number of API keys, including revoked ones.
func (sn *Snapshot) KeyCount() int { return sn.keysByID.Len() }

// WatchKeys returns a channel that closes when any key changes.
func (sn *Snapshot) WatchKeys() <-chan struct{} { return sn.keysByID.WatchPrefix(nil) }

// Token finds a join token or a link to the dashboard by the SHA-256 of its secret, or returns nil.
func (sn *Snapshot) Token(hash [32]byte) *access.Token {
	t, _ := sn.tokens.Get(hash[:])
	return t
}

// Tokens iterates over all join tokens.
func (sn *Snapshot) Tokens() iter.Seq[*access.Token] {
	return slices.Values(slices.DeleteFunc(slices.Collect(sn.tokens.Values(nil)), isLink))
}

// Revoked iterates over the revocations of certificates.
func (sn *Snapshot) Revoked() iter.Seq[*access.Revoked] { return sn.revoked.Values(nil) }

// RevokedSerial finds the revocation of one certificate, or returns nil.
func (sn *Snapshot) RevokedSerial(serial string) *access.Revoked {
	r, _ := sn.revoked.Get(revokedKey(&access.Revoked{Serial: serial}))
	return r
}

// RevokedNode finds the revocation of all certificates that a node got up to some time,
// or returns nil.
func (sn *Snapshot) RevokedNode(node string) *access.Revoked {
	r, _ := sn.revoked.Get(revokedKey(&access.Revoked{Node: node}))
	return r
}

// WatchRevoked returns a channel that closes when a certificate is revoked.
func (sn *Snapshot) WatchRevoked() <-chan struct{} { return sn.revoked.WatchPrefix(nil) }

// revokedKey distinguishes serial numbers from node IDs.
func revokedKey(r *access.Revoked) []byte {
	if r.Serial != "" {
		return []byte("s" + r.Serial)
	}
	return []byte("n" + r.Node)
}

// records iterates over the snapshot records of this part, in a fixed order.
func (a accessRecord) records() iter.Seq[*ecsv1.SnapshotRecord] {
	return func(yield func(*ecsv1.SnapshotRecord) bool) {
		for k := range a.keysByID.Values(nil) {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Key{Key: wire.FromKey(k)}}) {
				return
			}
		}
		for t := range a.tokens.Values(nil) {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Token{Token: wire.FromJoinToken(t)}}) {
				return
			}
		}
		for r := range a.revoked.Values(nil) {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Revoked{Revoked: wire.FromRevoked(r)}}) {
				return
			}
		}
		for b := range a.blocks.Values(nil) {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_PersonBlock{PersonBlock: wire.FromBlock(b)}}) {
				return
			}
		}
	}
}

// accessChange collects the changes of one log entry to this part.
type accessChange struct {
	keysByID tree.Txn[*access.Key]
	ceilings tree.Txn[*access.Ceilings]
	tokens   tree.Txn[*access.Token]
	revoked  tree.Txn[*access.Revoked]
	rules    tree.Txn[*access.Key]
	blocks   tree.Txn[*access.Block]
}

func (a accessRecord) change() accessChange {
	return accessChange{keysByID: a.keysByID.Txn(), ceilings: a.ceilings.Txn(), tokens: a.tokens.Txn(), revoked: a.revoked.Txn(),
		rules: a.rules.Txn(), blocks: a.blocks.Txn()}
}

func (a accessChange) commit() accessRecord {
	return accessRecord{keysByID: a.keysByID.Commit(), ceilings: a.ceilings.Commit(), tokens: a.tokens.Commit(), revoked: a.revoked.Commit(),
		rules: a.rules.Commit(), blocks: a.blocks.Commit()}
}

func (a accessChange) notify() {
	a.keysByID.Notify()
	a.revoked.Notify()
}

func (a accessChange) clear() {
	a.keysByID.Clear()
	a.ceilings.Clear()
	a.tokens.Clear()
	a.revoked.Clear()
	a.rules.Clear()
	a.blocks.Clear()
}

func (c *change) readKey(m *ecsv1.SnapshotRecord) error {
	k := wire.ToKey(m.GetKey())
	if k == nil || k.ID == "" {
		return fmt.Errorf("unexpected record %T", m.GetKind())
	}
	if _, twice := c.access.keysByID.Get([]byte(k.ID)); twice {
		return fmt.Errorf("key %s appears twice", k.ID)
	}
	c.access.putKey(k)
	return nil
}

func (c *change) readToken(m *ecsv1.SnapshotRecord) error {
	t := wire.ToJoinToken(m.GetToken())
	if t == nil {
		return fmt.Errorf("unexpected record %T", m.GetKind())
	}
	if _, twice := c.access.tokens.Insert(t.Hash[:], t); twice {
		return fmt.Errorf("token %s appears twice", hex.EncodeToString(t.Hash[:4]))
	}
	return nil
}

func (c *change) readRevoked(m *ecsv1.SnapshotRecord) error {
	r := wire.ToRevoked(m.GetRevoked())
	if r == nil || (r.Serial == "" && r.Node == "") {
		return fmt.Errorf("unexpected record %T", m.GetKind())
	}
	if _, twice := c.access.revoked.Insert(revokedKey(r), r); twice {
		return fmt.Errorf("the revocation of %s%s appears twice", r.Serial, r.Node)
	}
	return nil
}
