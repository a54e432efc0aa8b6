package state

import (
	"encoding/hex"
	"fmt"
	"iter"
	"slices"

	iradix "github.com/hashicorp/go-immutable-radix/v2"

	"ecs/internal/access"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// accessRecord is the part of a snapshot about API keys, join tokens and revocations.
type accessRecord struct {
	keysByID *iradix.Tree[*access.Key]
	ceilings *iradix.Tree[*access.Ceilings] // of the keys, by owner; only owners that have some
	tokens   *iradix.Tree[*access.Token]    // by Hash
	revoked  *iradix.Tree[*access.Revoked]  // by revokedKey
}

func emptyAccess() accessRecord {
	return accessRecord{keysByID: iradix.New[*access.Key](), ceilings: iradix.New[*access.Ceilings](),
		tokens: iradix.New[*access.Token](), revoked: iradix.New[*access.Revoked]()}
}

// Key finds an API key, including revoked ones, or returns nil.
func (sn *Snapshot) Key(id string) *access.Key {
	k, _ := sn.keysByID.Get([]byte(id))
	return k
}

// Keys iterates over all API keys, by ID.
func (sn *Snapshot) Keys() iter.Seq[*access.Key] { return values(sn.keysByID, nil) }

// KeyCount is the number of API keys, including revoked ones.
func (sn *Snapshot) KeyCount() int { return sn.keysByID.Len() }

// WatchKeys returns a channel that closes when a key is created or revoked.
func (sn *Snapshot) WatchKeys() <-chan struct{} { return watchPrefix(sn.keysByID, nil) }

// Token finds a join token or a link to the dashboard by the SHA-256 of its secret, or returns nil.
func (sn *Snapshot) Token(hash [32]byte) *access.Token {
	t, _ := sn.tokens.Get(hash[:])
	return t
}

// Tokens iterates over all join tokens.
func (sn *Snapshot) Tokens() iter.Seq[*access.Token] {
	return slices.Values(slices.DeleteFunc(slices.Collect(values(sn.tokens, nil)), isLink))
}

// Revoked iterates over the revocations of certificates.
func (sn *Snapshot) Revoked() iter.Seq[*access.Revoked] { return values(sn.revoked, nil) }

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
func (sn *Snapshot) WatchRevoked() <-chan struct{} { return watchPrefix(sn.revoked, nil) }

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
		for k := range values(a.keysByID, nil) {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Key{Key: wire.FromKey(k)}}) {
				return
			}
		}
		for t := range values(a.tokens, nil) {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Token{Token: wire.FromJoinToken(t)}}) {
				return
			}
		}
		for r := range values(a.revoked, nil) {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Revoked{Revoked: wire.FromRevoked(r)}}) {
				return
			}
		}
	}
}

// accessChange collects the changes of one log entry to this part.
type accessChange struct {
	keysByID *iradix.Txn[*access.Key]
	ceilings *iradix.Txn[*access.Ceilings]
	tokens   *iradix.Txn[*access.Token]
	revoked  *iradix.Txn[*access.Revoked]
}

func (a accessRecord) change() accessChange {
	return accessChange{keysByID: tracked(a.keysByID), ceilings: a.ceilings.Txn(), tokens: a.tokens.Txn(), revoked: tracked(a.revoked)}
}

func (a accessChange) commit() accessRecord {
	return accessRecord{keysByID: a.keysByID.CommitOnly(), ceilings: a.ceilings.CommitOnly(), tokens: a.tokens.CommitOnly(), revoked: a.revoked.CommitOnly()}
}

func (a accessChange) notify() {
	a.keysByID.Notify()
	a.revoked.Notify()
}

func (a accessChange) clear() {
	a.keysByID.DeletePrefix(nil)
	a.ceilings.DeletePrefix(nil)
	a.tokens.DeletePrefix(nil)
	a.revoked.DeletePrefix(nil)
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
