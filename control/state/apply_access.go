package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// Limits on the number of keys, tokens and revocations.
const (
	MaxKeys        = 10_000 // valid ones
	maxRevokedKeys = 1_000  // the oldest is removed for a new one
	maxTokens      = 1_000  // used and expired ones are removed for a new one
	maxRevoked     = 10_000 // expired certificates are removed for a new one
)

// PutKey creates an API key. With First it is refused if there ever was a key.
type PutKey struct {
	Key   access.Key
	First bool
}

// RevokeKey revokes an API key. The key stays listed for people, without its hash. The
// last valid key with the role admin can't be revoked.
type RevokeKey struct {
	ID string
	By string // the key that asks
	// Stop also ends the work of the key, even if it was revoked before; see stopWorkOf.
	Stop bool
}

// PutToken creates a join token, or a link to the dashboard (see RoleLink).
type PutToken struct {
	Token access.Token
	TTL   time.Duration // how long it is valid, by the leader's clock; 0: until Token.ExpiresAt
}

// SpendToken uses a join token for one certificate request of one node. Repeating the
// same command changes nothing, so that a node that did not get the answer can retry.
type SpendToken struct {
	Hash    [32]byte // of the token's secret
	Role    string
	Node    string
	Request [32]byte // SHA-256 of the certificate request
}

// WithdrawToken returns the SpendToken that makes a token unusable. Its request hash is
// all zeros, which no real certificate request has.
func WithdrawToken(t *access.Token, by string) SpendToken {
	return SpendToken{Hash: t.Hash, Role: t.Role, Node: "withdrawn by " + by}
}

// RevokeCertificate revokes certificates; see access.Revoked. The revocation's time is
// that of the proposal.
type RevokeCertificate struct {
	Certificate access.Revoked
}

func (cmd PutKey) apply(c *change) Outcome {
	k := cmd.Key
	k.Rule = nil // only PutAccessRule stores one
	return c.createKey(k, cmd.First)
}

func (c *change) createKey(k access.Key, isFirst bool) Outcome {
	if k.ID == "" || k.Hash == "" {
		return refuse(task.CodeBadRequest, "a key needs an id and a hash")
	}
	if _, err := access.ParseRole(string(k.Role)); err != nil {
		return refuse(task.CodeBadRequest, "a key's role: "+err.Error())
	}
	if k.Role == access.Backup && c.logVersion < logVersionBackupRole {
		return refuse(task.CodeBadRequest, "a key's role: the cluster's log version does not support the role "+string(k.Role))
	}
	if (k.Team != "" || !k.Ceilings.None()) && c.logVersion < logVersionTeams {
		return refuse(task.CodeBadRequest, "the cluster's log version does not support teams or quotas")
	}
	if (k.Role == access.Read || !k.ExpiresAt.IsZero()) && c.logVersion < LogVersionKeyLifetimes {
		return refuse(task.CodeBadRequest, "the cluster's log version does not support the role read or keys that expire")
	}
	keys := c.access.keysByID
	if known, ok := keys.Get([]byte(k.ID)); ok {
		if known.Hash == k.Hash {
			return Outcome{Existed: true}
		}
		return refuse(task.CodeKeyConflict, "another key has or had this id")
	}
	valid, mate := 0, (*access.Key)(nil)
	for _, known := range valuesOf(keys) {
		if isFirst {
			return refuse(task.CodeStale, "the first key exists already")
		}
		if known.Counts() {
			valid++
		}
		if k.Team != "" && known.Team == k.Team {
			mate = known
		}
	}
	if valid >= MaxKeys {
		return refuse(task.CodeTooMany, fmt.Sprintf("there are %d keys, which is all there may be; revoke some", valid))
	}
	if mate != nil {
		if !k.Ceilings.None() && !k.Ceilings.Equal(&mate.Ceilings) {
			return refuse(task.CodeInvalidTask, "the team "+k.Team+" has keys already, and all of them share its quotas: create the key without any, and change those of the team with `ecsctl keys update`")
		}
		k.Ceilings = mate.Ceilings
	}
	if err := cmp.Or(refuseUnlimitedHosts(&k.Ceilings), c.refuseIsolation(&k.Ceilings)); err != nil {
		return Outcome{Err: err}
	}
	k.CreatedAt, k.RevokedAt, k.RevokedBy = c.now, time.Time{}, ""
	c.access.putKey(&k)
	c.isolateWaiting(&k) // a team's tasks can outlast the records of all its keys
	return Outcome{}
}

func (cmd RevokeKey) apply(c *change) Outcome {
	out := cmd.revoke(c)
	if cmd.Stop && out.Err == nil && c.logVersion >= LogVersionStopKey {
		c.stopWorkOf(cmd.ID)
		c.noteStopped(cmd.ID)
	}
	return out
}

func (cmd RevokeKey) revoke(c *change) Outcome {
	keys := c.access.keysByID
	old, ok := keys.Get([]byte(cmd.ID))
	switch {
	case !ok:
		return refuse(task.CodeNotFound, "there is no such key")
	case !old.Counts():
		return Outcome{Existed: true}
	}
	admins, revoked := 0, 0
	var oldest *access.Key
	for _, k := range valuesOf(keys) {
		switch {
		case k.IsAdminAt(c.now):
			admins++
		case !k.Counts():
			revoked++
			if oldest == nil || k.RevokedAt.Before(oldest.RevokedAt) {
				oldest = k
			}
		}
	}
	if old.IsAdminAt(c.now) && admins == 1 {
		return refuse(task.CodeLastAdmin, "this is the only admin key; create another one first")
	}
	if revoked >= maxRevokedKeys {
		c.markWorkOf(oldest)
		c.access.dropKey(oldest)
	}
	k := *old
	k.Hash, k.RevokedAt, k.RevokedBy = "", c.now, cmd.By
	k.FormerHash, k.FormerUntil = "", time.Time{}
	c.access.putKey(&k)
	c.awaitBackup(CauseAdmins)
	return Outcome{}
}

// noteStopped records that the work of a revoked key was stopped, so that the restore of an older state can stop it too.
func (c *change) noteStopped(id string) {
	if old, ok := c.access.keysByID.Get([]byte(id)); ok && !old.Stopped && c.logVersion >= LogVersionKeyLifetimes {
		k := *old
		k.Stopped = true
		c.access.putKey(&k)
		c.awaitBackup(CauseAdmins)
	}
}

func (cmd PutToken) apply(c *change) Outcome {
	t := cmd.Token
	if c.logVersion < logVersionMultiUseToken {
		t.Uses = 0
	} else if cmd.TTL > 0 {
		t.ExpiresAt = c.now.Add(cmd.TTL)
	}
	if c.logVersion < LogVersionKeyLifetimes {
		t.Proof, t.SessionUntil = [32]byte{}, time.Time{}
	}
	t.Spends = nil
	tokens := c.access.tokens
	if t.Hash == [32]byte{} || t.Role == "" || !t.ExpiresAt.After(c.now) {
		return refuse(task.CodeBadRequest, "a token needs a hash, a role and an expiry in the future")
	}
	if _, ok := tokens.Get(t.Hash[:]); ok {
		return Outcome{Existed: true}
	}
	joinTokens := func() []*access.Token { return slices.DeleteFunc(valuesOf(tokens), isLink) }
	if isLink(&t) {
		if err := c.roomForLink(t.CreatedBy); err != nil {
			return Outcome{Err: err}
		}
	} else if len(joinTokens()) >= maxTokens {
		for _, old := range joinTokens() {
			if !old.SpentAt.IsZero() || !old.ExpiresAt.After(c.now) {
				tokens.Delete(old.Hash[:])
			}
		}
		if n := len(joinTokens()); n >= maxTokens {
			return refuse(task.CodeTooMany, fmt.Sprintf("%d join tokens are open, which is all there may be", n))
		}
	}
	t.CreatedAt, t.SpentAt, t.Node, t.Request = c.now, time.Time{}, "", [32]byte{}
	tokens.Insert(t.Hash[:], &t)
	return Outcome{}
}

func refused() Outcome {
	return refuse(task.CodeToken, "the join token is unknown, used, too old, or for another role")
}

// apply returns the same error for every reason, so that callers without a valid token
// learn nothing.
func (cmd SpendToken) apply(c *change) Outcome {
	old, ok := c.access.tokens.Get(cmd.Hash[:])
	switch {
	case !ok || old.Role != cmd.Role || cmd.Node == "":
		return refused()
	case old.Several() && !old.Admitted(cmd.Node, cmd.Request):
		return c.spendMultiUse(old, cmd)
	case !old.SpentAt.IsZero() || old.Several():
		// A revoked node's first use is refused before it is proposed. A check here would
		// make nodes of different versions compute different states.
		_, revoked := c.access.revoked.Get(revokedKey(&access.Revoked{Node: cmd.Node}))
		if !revoked && old.Admitted(cmd.Node, cmd.Request) && c.now.Before(old.ExpiresAt) {
			return Outcome{Existed: true}
		}
		return refused()
	case !c.now.Before(old.ExpiresAt):
		return refused()
	}
	t := *old
	t.SpentAt, t.Node, t.Request = c.now, cmd.Node, cmd.Request
	c.access.tokens.Insert(t.Hash[:], &t)
	return Outcome{}
}

// spendMultiUse uses a token that is valid for several nodes once more, or withdraws it.
func (c *change) spendMultiUse(old *access.Token, cmd SpendToken) Outcome {
	if !old.SpentAt.IsZero() || !c.now.Before(old.ExpiresAt) {
		return refused()
	}
	t := *old
	if cmd.Request != [32]byte{} { // all zeros: see WithdrawToken
		t.Spends = append(slices.Clip(old.Spends), access.TokenUse{Node: cmd.Node, Request: cmd.Request, At: c.now})
	}
	if cmd.Request == [32]byte{} || len(t.Spends) >= t.Uses {
		t.SpentAt, t.Node, t.Request = c.now, cmd.Node, cmd.Request
	}
	c.access.tokens.Insert(t.Hash[:], &t)
	return Outcome{}
}

func (cmd RevokeCertificate) apply(c *change) Outcome {
	r := cmd.Certificate
	if r.Serial == "" && r.Node == "" {
		return refuse(task.CodeBadRequest, "a revocation needs a serial number or a node")
	}
	r.RevokedAt = c.now
	revoked := c.access.revoked
	key := revokedKey(&r)
	_, known := revoked.Get(key)
	switch {
	case known && r.Serial != "":
		return Outcome{Existed: true}
	case !known: // a known revocation of a node is only extended to the current time
		n := 0
		for _, old := range valuesOf(revoked) {
			n++
			if !old.ExpiresAt.IsZero() && old.ExpiresAt.Before(c.now) {
				revoked.Delete(revokedKey(old))
				n--
			}
		}
		if n >= maxRevoked {
			return refuse(task.CodeTooMany, fmt.Sprintf("%d certificates are revoked, which is the limit: create a new CA", n))
		}
	}
	revoked.Insert(key, &r)
	c.awaitBackup(CauseAdmins)
	return Outcome{}
}

// accessToWire converts the commands about keys, tokens and certificates.
func accessToWire(c Command, m *ecsv1.Command) {
	switch c := c.(type) {
	case PutKey:
		m.Kind = &ecsv1.Command_PutKey{PutKey: &ecsv1.PutKey{Key: wire.FromKey(&c.Key), First: c.First}}
	case UpdateKey:
		m.Kind = &ecsv1.Command_UpdateKey{UpdateKey: fromUpdateKey(c)}
	case RevokeKey:
		m.Kind = &ecsv1.Command_RevokeKey{RevokeKey: &ecsv1.RevokeKey{Id: c.ID, By: c.By, Stop: c.Stop}}
	case RotateKey:
		m.Kind = &ecsv1.Command_RotateKey{RotateKey: &ecsv1.RotateKey{Id: c.ID, Hash: c.Hash, Overlap: int64(c.Overlap),
			By: c.By, Proof: c.Proof[:]}}
	case PutAccessRule:
		m.Kind = &ecsv1.Command_PutAccessRule{PutAccessRule: wire.FromKey(&c.Key)}
	case SetBlock:
		m.Kind = &ecsv1.Command_SetBlock{SetBlock: wire.FromBlock(&c.Block)}
	case ExpireKeys:
		m.Kind = &ecsv1.Command_ExpireKeys{ExpireKeys: &ecsv1.ExpireKeys{}}
	case NoteKeyUse:
		m.Kind = &ecsv1.Command_NoteKeyUse{NoteKeyUse: &ecsv1.NoteKeyUse{Ids: c.IDs}}
	case PutToken:
		m.Kind = &ecsv1.Command_PutToken{PutToken: &ecsv1.PutToken{Token: wire.FromJoinToken(&c.Token), Ttl: int64(c.TTL)}}
	case SpendToken:
		m.Kind = &ecsv1.Command_SpendToken{SpendToken: &ecsv1.SpendToken{Hash: c.Hash[:], Role: c.Role, Node: c.Node, Request: c.Request[:]}}
	case RevokeCertificate:
		m.Kind = &ecsv1.Command_RevokeCertificate{RevokeCertificate: &ecsv1.RevokeCertificate{Certificate: wire.FromRevoked(&c.Certificate)}}
	}
}

// accessFromWire is its inverse. It returns nil for every other command.
func accessFromWire(m *ecsv1.Command) Command {
	switch k := m.GetKind().(type) {
	case *ecsv1.Command_PutKey:
		c := PutKey{First: k.PutKey.GetFirst()}
		if key := wire.ToKey(k.PutKey.GetKey()); key != nil {
			c.Key = *key
		}
		return c
	case *ecsv1.Command_UpdateKey:
		return toUpdateKey(k.UpdateKey)
	case *ecsv1.Command_RevokeKey:
		return RevokeKey{ID: k.RevokeKey.GetId(), By: k.RevokeKey.GetBy(), Stop: k.RevokeKey.GetStop()}
	case *ecsv1.Command_RotateKey:
		r := k.RotateKey
		return RotateKey{ID: r.GetId(), Hash: r.GetHash(), Overlap: time.Duration(r.GetOverlap()), By: r.GetBy(),
			Proof: wire.ToSum(r.GetProof())}
	case *ecsv1.Command_PutAccessRule:
		return PutAccessRule{Key: *cmp.Or(wire.ToKey(k.PutAccessRule), &access.Key{})}
	case *ecsv1.Command_SetBlock:
		return SetBlock{Block: wire.ToBlock(k.SetBlock)}
	case *ecsv1.Command_ExpireKeys:
		return ExpireKeys{}
	case *ecsv1.Command_NoteKeyUse:
		return NoteKeyUse{IDs: k.NoteKeyUse.GetIds()}
	case *ecsv1.Command_PutToken:
		c := PutToken{TTL: time.Duration(k.PutToken.GetTtl())}
		if t := wire.ToJoinToken(k.PutToken.GetToken()); t != nil {
			c.Token = *t
		}
		return c
	case *ecsv1.Command_SpendToken:
		return SpendToken{Hash: wire.ToSum(k.SpendToken.GetHash()), Role: k.SpendToken.GetRole(),
			Node: k.SpendToken.GetNode(), Request: wire.ToSum(k.SpendToken.GetRequest())}
	case *ecsv1.Command_RevokeCertificate:
		var c RevokeCertificate
		if r := wire.ToRevoked(k.RevokeCertificate.GetCertificate()); r != nil {
			c.Certificate = *r
		}
		return c
	}
	return nil
}

// valuesOf returns the values of a transaction, by key. The caller may change the
// transaction while it goes through them.
func valuesOf[T any](txn tree.Txn[T]) []T { return slices.Collect(txn.Values(nil)) }
