package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/internal/access"
	"ecs/internal/task"
)

// AddKey adds an API key to a state that is about to be restored, for an operator who has no other one.
// It fails as PutKey does. Recovered must follow.
func (s *Store) AddKey(key access.Key, now time.Time) error {
	if out := s.amend(PutKey{Key: key}, now); out.Err != nil {
		return out.Err
	}
	return nil
}

// KeepRevocations gives a state that is about to be restored the revocations, rotations and expiries of another state
// of the same cluster, which may be newer or older. It never adds a valid key, and may leave no valid admin key. It
// raises the log version if the result needs that. Recovered must follow.
//
// It returns one line for each change of somebody's access. Equal arguments give equal results.
func (s *Store) KeepRevocations(other *Snapshot, now time.Time) (kept []string) {
	m := &merge{other: other}
	s.amend(m, now)
	return m.kept
}

// merge is the command of KeepRevocations. It is never in a log.
type merge struct {
	other *Snapshot
	kept  []string
}

func (m *merge) apply(c *change) Outcome {
	revoked := revokedByAge(slices.Collect(m.other.Keys()))
	for own := range c.before.Keys() {
		// A full list has lost its oldest revocations.
		dropped := len(revoked) >= maxRevokedKeys && !own.CreatedAt.After(revoked[0].RevokedAt)
		if theirs := m.other.Key(own.ID); theirs != nil {
			m.key(c, *own, theirs)
		} else if dropped {
			m.key(c, *own, &access.Key{RevokedAt: revoked[0].RevokedAt})
		}
	}
	for _, theirs := range revoked {
		if c.before.Key(theirs.ID) == nil {
			m.addRevoked(c, theirs)
		}
	}
	revoked = revokedByAge(valuesOf(c.access.keysByID))
	for _, k := range revoked[:max(0, len(revoked)-maxRevokedKeys)] {
		c.markWorkOf(k)
		c.access.dropKey(k)
	}
	m.blocks(c)
	m.certificates(c)
	m.links(c)
	m.signingKeys(c)
	return Outcome{}
}

// revokedByAge returns the revoked ones among keys, the oldest revocation first.
func revokedByAge(keys []*access.Key) []*access.Key {
	keys = slices.DeleteFunc(keys, (*access.Key).Counts)
	slices.SortStableFunc(keys, func(a, b *access.Key) int { return a.RevokedAt.Compare(b.RevokedAt) })
	return keys
}

// key merges two records of one key.
func (m *merge) key(c *change, k access.Key, theirs *access.Key) {
	name := fmt.Sprintf("API key %q (%s)", k.Name, k.ID)
	if k.Counts() && !theirs.Counts() {
		k.Hash, k.FormerHash = "", ""
		k.FormerUntil = time.Time{}
		k.RevokedAt, k.RevokedBy = theirs.RevokedAt, theirs.RevokedBy
		m.note("%s is revoked", name)
	}
	if theirs.Stopped && !k.Stopped {
		m.needs(c, LogVersionKeyLifetimes)
		// The objects that this releases must stay for the backup, so the change has to come after its index.
		c.index = c.before.index + 1
		c.stopWorkOf(k.ID)
		k.Stopped = true
		m.note("%s has its work stopped", name)
	}
	if k.Counts() {
		m.rotation(c, &k, theirs, name)
		m.expiry(c, &k, theirs, name)
	}
	c.access.putKey(&k)
}

func (m *merge) rotation(c *change, k, theirs *access.Key, name string) {
	switch {
	case theirs.RotatedAt.After(k.RotatedAt):
		m.needs(c, LogVersionKeyLifetimes)
		k.Hash, k.Rotation = theirs.Hash, theirs.Rotation
		m.note("%s has the secret of its rotation at %s", name, k.RotatedAt.UTC().Format(time.RFC3339))
	case theirs.RotatedAt.Equal(k.RotatedAt) && theirs.FormerHash == "" && k.FormerHash != "":
		k.FormerHash, k.FormerUntil = "", time.Time{}
		m.note("%s no longer accepts its former secret", name)
	}
}

func (m *merge) expiry(c *change, k, theirs *access.Key, name string) {
	old := k.Expiry
	if theirs.ExpirySetAt.After(old.ExpirySetAt) {
		m.needs(c, LogVersionKeyLifetimes)
		k.Expiry = theirs.Expiry
	}
	if theirs.ExpiresAt.Equal(old.ExpiresAt) {
		k.Expired = old.Expired || theirs.Expired
	}
	switch {
	case k.ExpiresAt.Equal(old.ExpiresAt) && k.Expired == old.Expired:
	case k.Expired:
		m.note("%s has expired", name)
	case k.ExpiresAt.IsZero():
		m.note("%s no longer expires", name)
	default:
		m.note("%s expires at %s", name, k.ExpiresAt.UTC().Format(time.RFC3339))
	}
}

// addRevoked lists a revoked key that this state lacks, so that a later restore can learn of it from this state. The
// record has no team, because it would otherwise decide on that team's quotas.
func (m *merge) addRevoked(c *change, k *access.Key) {
	switch {
	case k.Role == access.Read || k.Stopped:
		m.needs(c, LogVersionKeyLifetimes)
	case k.Role == access.Backup:
		m.needs(c, logVersionBackupRole)
	}
	c.access.putKey(&access.Key{ID: k.ID, Name: k.Name, Role: k.Role, CreatedAt: k.CreatedAt, CreatedBy: k.CreatedBy,
		RevokedAt: k.RevokedAt, RevokedBy: k.RevokedBy, Stopped: k.Stopped})
}

// certificates may exceed maxRevoked, because no revocation must be lost.
func (m *merge) certificates(c *change) {
	for r := range m.other.Revoked() {
		own, known := c.access.revoked.Get(revokedKey(r))
		expired := !r.ExpiresAt.IsZero() && r.ExpiresAt.Before(c.now)
		if !expired && (!known || r.Serial == "" && r.RevokedAt.After(own.RevokedAt)) {
			c.access.revoked.Insert(revokedKey(r), r)
			m.note("certificate %s is revoked", cmp.Or(r.Serial, "of node "+r.Node))
		}
	}
}

func (m *merge) links(c *change) {
	isLater := m.other.index > c.before.index && m.other.LogVersion() >= LogVersionPortLinks
	for t := range c.before.Unfinished() {
		theirs := m.other.Task(t.ID)
		revokedAt := t.LinksRevokedAt
		if theirs != nil {
			revokedAt = theirs.LinksRevokedAt
		} else if isLater && t.Spec.Exec {
			// The task was deleted later. That has ended its links, and has removed the record of their revocation.
			revokedAt = c.nowAfter(t.LinksRevokedAt)
		}
		if !revokedAt.After(t.LinksRevokedAt) {
			continue
		}
		// The task may have been stopped with its key.
		if own := c.task(t.ID); own != nil && own.State != task.Finished {
			m.needs(c, LogVersionPortLinks)
			next := *own
			next.LinksRevokedAt = revokedAt
			c.put(own, &next)
			m.note("links to task %s are revoked", t.ID)
		}
	}
}

// needs raises the log version, if it is lower than the given one. The other state has used that already.
func (m *merge) needs(c *change, logVersion uint32) {
	UseLogVersion{LogVersion: logVersion, Version: m.other.inUse.version}.apply(c)
	c.logVersion = c.inUse.logVersion
}

func (m *merge) note(format string, args ...any) {
	m.kept = append(m.kept, fmt.Sprintf(format, args...))
}
