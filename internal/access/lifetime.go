package access

import (
	"crypto/sha256"
	"time"
)

// Limits on the times of a key.
const (
	MaxLife    = 100 * 365 * 24 * time.Hour
	MaxOverlap = 30 * 24 * time.Hour
)

// Expiry says when a key ends, unless an admin extends it.
type Expiry struct {
	ExpiresAt time.Time // zero: never
	// ExpirySetAt rises with each change of ExpiresAt, so that a restore can tell which of two values is newer.
	ExpirySetAt time.Time
	// Expired says that a leader has seen ExpiresAt pass. A clock that is set back then does not revive the key.
	Expired bool
}

// ExpiredAt reports whether the key has expired when a clock shows now.
func (e Expiry) ExpiredAt(now time.Time) bool {
	return e.Expired || !e.ExpiresAt.IsZero() && !now.Before(e.ExpiresAt)
}

// Rotation describes the last replacement of a key's secret. It is zero if the key has its first secret.
type Rotation struct {
	RotatedAt time.Time // rises with each rotation, even if a clock is set back
	RotatedBy string    // a key
	// RotatedByOther is the last key other than this one that has rotated it. Its holder may know the present secret,
	// because that holder can have made the key's own rotations since.
	RotatedByOther string
	// FormerHash is the hash of the replaced secret, which is valid before FormerUntil. Both are zero once a leader has
	// seen that time pass.
	FormerHash  string
	FormerUntil time.Time
}

// NextExpiry returns the earliest time at which the key or its former secret expires, leaving out what a leader has
// already recorded. ok is false if there is no such time.
func (k *Key) NextExpiry() (at time.Time, ok bool) {
	at = k.FormerUntil
	if !k.Expired && !k.ExpiresAt.IsZero() && (at.IsZero() || k.ExpiresAt.Before(at)) {
		at = k.ExpiresAt
	}
	return at, k.Counts() && !at.IsZero()
}

// ProofOf returns the Principal.Proof of the callers whose secret matches a stored hash.
func ProofOf(hash string) [32]byte { return sha256.Sum256([]byte(hash)) }

// DayOf returns the start of the day (UTC) that contains a time.
func DayOf(t time.Time) time.Time { return t.UTC().Truncate(24 * time.Hour) }
