package state

import (
	"time"

	"ecs/internal/access"
	"ecs/internal/task"
)

var errKeyRevoked = &task.Error{Code: task.CodeStale, Message: "the key is revoked, which cannot be undone"}

// RotateKey gives an API key a new secret, and changes nothing else about it. A key has at most one former secret, so
// that of an earlier rotation ends at once.
type RotateKey struct {
	ID      string
	Hash    string
	Overlap time.Duration // how long the replaced secret stays valid
	By      string        // the key that asks
	// Proof is that of the secret with which By has asked. A key can rotate itself only with its present secret.
	Proof [32]byte
}

func (cmd RotateKey) apply(c *change) Outcome {
	old, ok := c.access.keysByID.Get([]byte(cmd.ID))
	switch {
	case c.logVersion < LogVersionKeyLifetimes:
		return Outcome{Err: ErrLogVersionPending("rotating a key")}
	case cmd.Hash == "":
		return refuse(task.CodeBadRequest, "a rotation needs a hash")
	case !ok:
		return refuse(task.CodeNotFound, "there is no such key")
	case !old.Counts():
		return Outcome{Err: errKeyRevoked}
	case old.Hash == cmd.Hash:
		return Outcome{Existed: true}
	case cmd.By == cmd.ID && cmd.Proof != access.ProofOf(old.Hash):
		return refuse(task.CodeForbidden, "this secret has been replaced, and only the present one can rotate its key; "+
			"if you do not have that, ask an admin to rotate the key")
	}
	k := *old
	k.Hash = cmd.Hash
	k.Rotation = access.Rotation{RotatedAt: c.nowAfter(old.RotatedAt), RotatedBy: cmd.By, RotatedByOther: cmd.By}
	if cmd.By == cmd.ID {
		k.RotatedByOther = old.RotatedByOther
	}
	if cmd.Overlap > 0 {
		k.FormerHash, k.FormerUntil = old.Hash, c.now.Add(cmd.Overlap)
	}
	c.access.putKey(&k)
	c.bindOlderTokens(old)
	if cmd.By == cmd.ID {
		c.awaitBackup(keyCause(cmd.ID))
	} else {
		c.awaitBackup(CauseAdmins)
	}
	return Outcome{}
}

// bindOlderTokens gives the proof of a key's present secret to its tokens from earlier log versions, which have none.
func (c *change) bindOlderTokens(k *access.Key) {
	for _, old := range valuesOf(c.access.tokens) {
		if old.CreatedBy == k.ID && old.Proof == [32]byte{} {
			t := *old
			t.Proof = access.ProofOf(k.Hash)
			c.access.tokens.Insert(t.Hash[:], &t)
		}
	}
}

// nowAfter returns the time of the command, but a time after earlier in any case, because an earlier leader's clock
// may have been ahead.
func (c *change) nowAfter(earlier time.Time) time.Time {
	return later(c.now, earlier.Add(time.Nanosecond))
}

// changeExpiry completes a key to which UpdateKey has given an expiry.
func (c *change) changeExpiry(old, next *access.Key) error {
	switch {
	case c.logVersion < LogVersionKeyLifetimes:
		return ErrLogVersionPending("a key that expires")
	case !old.Counts():
		return errKeyRevoked
	case !next.ExpiresAt.Equal(old.ExpiresAt):
		next.Expired, next.ExpirySetAt = false, c.nowAfter(old.ExpirySetAt)
		c.awaitBackup(CauseAdmins)
	}
	return nil
}

// ExpireKeys records which keys and former secrets have expired by the time of the command.
type ExpireKeys struct{}

func (ExpireKeys) apply(c *change) Outcome {
	for _, old := range valuesOf(c.access.keysByID) {
		if at, ok := old.NextExpiry(); !ok || c.now.Before(at) {
			continue
		}
		k := *old
		k.Expired = k.ExpiredAt(c.now)
		if !c.now.Before(k.FormerUntil) {
			k.FormerHash, k.FormerUntil = "", time.Time{}
		}
		c.access.putKey(&k)
	}
	return Outcome{}
}

// NextKeyExpiry returns the earliest time from which ExpireKeys has an effect. ok is false if there is none.
func (sn *Snapshot) NextKeyExpiry() (next time.Time, ok bool) {
	for k := range sn.Keys() {
		if at, expires := k.NextExpiry(); expires && (!ok || at.Before(next)) {
			next, ok = at, true
		}
	}
	return next, ok
}

// NoteKeyUse sets access.Key.LastUsed to the day of the command. It ignores unknown keys. The use of a person's key
// counts for its rule.
type NoteKeyUse struct {
	IDs []string
}

func (cmd NoteKeyUse) apply(c *change) Outcome {
	if c.logVersion < LogVersionKeyLifetimes {
		return Outcome{Err: ErrLogVersionPending("recording the use of a key")}
	}
	day := access.DayOf(c.now)
	for _, id := range cmd.IDs {
		if old, ok := c.access.keysByID.Get([]byte(access.StoredKey(id))); ok && !old.LastUsed.Equal(day) {
			k := *old
			k.LastUsed = day
			c.access.putKey(&k)
		}
	}
	return Outcome{}
}
