package auth

import (
	"fmt"
	"sync"
	"time"

	"ecs/internal/access"
)

// entry is a valid secret of an API key.
type entry struct {
	access.Principal
	hash
}

// find returns the valid secrets of a key: the present one, and then the former one during the overlap of a rotation.
// The file is not used for keys that the state has, even if they are revoked or have expired.
func (k *Keyring) find(key string) []entry {
	if k.record != nil {
		if stored := k.record.Snapshot().Key(key); stored != nil {
			return k.validSecretsOf(stored)
		}
	}
	if k.file == nil {
		return nil
	}
	h, ok := k.file.current().users[key]
	if !ok {
		return nil
	}
	return []entry{{access.Principal{Key: key, Owner: key, Role: k.fileRole, Proof: access.ProofOf(h.stored)}, h}}
}

func (k *Keyring) validSecretsOf(key *access.Key) []entry {
	if !key.Counts() || k.hasExpired(key) {
		return nil
	}
	if key.Person() != "" {
		return []entry{k.personEntry(key)}
	}
	if key.Rule != nil { // only the keys that are derived from a rule have secrets
		return nil
	}
	valid := []entry{storedEntry(key, key.Hash)}
	if key.FormerHash != "" && !k.passed.check(deadlineName{key: key.ID, isOverlap: true}, key.FormerUntil, k.now()) {
		valid = append(valid, storedEntry(key, key.FormerHash))
	}
	return valid
}

func storedEntry(key *access.Key, hash string) entry {
	who := access.Principal{Key: key.ID, Owner: key.Owner(), Role: key.Role, Limits: key.Limits}
	who.Proof, who.OldSecret = access.ProofOf(hash), hash != key.Hash
	return entry{who, parseStoredHash(hash)}
}

func (k *Keyring) hasExpired(key *access.Key) bool {
	if key.Expired || key.ExpiresAt.IsZero() {
		return key.Expired
	}
	return k.passed.check(deadlineName{key: access.StoredKey(key.ID)}, key.ExpiresAt, k.now())
}

// passedDeadlines remembers the deadlines that this node has seen pass, so that a clock that is set back revives no
// secret. The leader records them in the state too, but this node may be cut off, or have a clock that was ahead.
type passedDeadlines struct {
	last sync.Map // from deadlineName to time.Time
}

type deadlineName struct {
	key       string
	isOverlap bool // false: the deadline is the key's expiry
}

// check reports whether a deadline has passed, now or at an earlier call.
func (p *passedDeadlines) check(name deadlineName, deadline, now time.Time) bool {
	if last, ok := p.last.Load(name); ok && last.(time.Time).Equal(deadline) {
		return true
	}
	if now.Before(deadline) {
		return false
	}
	p.last.Store(name, deadline)
	return true
}

// pauseUntil returns how long to wait before the next look at a deadline. Timers do not follow changes of the clock, so
// it is at most a minute. A deadline that has passed is looked at every second, because it hides the later ones.
func pauseUntil(deadline, now time.Time) time.Duration {
	if !now.Before(deadline) {
		return time.Second
	}
	return min(deadline.Sub(now), time.Minute)
}

// ExpiredError refuses the right secret of a key that has expired. It wraps ErrWrongSecret.
type ExpiredError struct {
	Key     string
	At      time.Time
	OfLogin bool // the secret is from a login
}

func (e *ExpiredError) Error() string {
	at := e.At.UTC().Format("2006-01-02 at 15:04:05 UTC")
	if e.OfLogin {
		return fmt.Sprintf("the credential expired on %s; log in again with `ecsctl login`", at)
	}
	return fmt.Sprintf("the key expired on %s; an admin can extend it with `ecsctl keys update %s --expires DURATION`",
		at, e.Key)
}

func (e *ExpiredError) Unwrap() error { return ErrWrongSecret }

// expiredOr returns an *ExpiredError for the right secret of an expired key, and otherwise the given refusal. Only a
// caller with the secret learns that the key exists.
func (k *Keyring) expiredOr(a Attempt, refusal error) error {
	if k.record == nil {
		return refusal
	}
	key := k.record.Snapshot().Key(a.Key)
	if end := endOfSecret(a.Secret); key != nil && !k.now().Before(end) && k.isPersonSecret(key, a.Secret) {
		return &ExpiredError{Key: key.ID, At: end, OfLogin: true}
	}
	if key == nil || !key.Counts() || !k.hasExpired(key) {
		return refusal
	}
	if h := parseStoredHash(key.Hash); h.slow || !h.matches(a.Secret) {
		return refusal
	}
	return &ExpiredError{Key: key.ID, At: key.ExpiresAt}
}
