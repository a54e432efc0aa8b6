// Package access defines the types for authorisation: API keys, their roles and limits,
// join tokens, and revoked certificates.
//
// It is pure and uses the standard library only.
package access

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Role is what the holder of a key may do. Each role includes the permissions of the
// previous ones.
type Role string

// The roles.
const (
	Read    Role = "read"    // sees its team's tasks, output, batches and schedules
	Run     Role = "run"     // runs its own tasks
	Operate Role = "operate" // sees and cancels all tasks; sees and drains nodes
	Admin   Role = "admin"   // manages keys, join tokens and the cluster
)

// Backup is the role of a key that may only save the replicated state. No other role but Admin
// includes that, because the state has all tasks.
const Backup Role = "backup"

// Roles returns the roles that include each other, the one with the fewest permissions first.
func Roles() []Role { return []Role{Read, Run, Operate, Admin} }

// ParseRole reads a role.
func ParseRole(s string) (Role, error) {
	if r := Role(s); r.rank() > 0 || r == Backup {
		return r, nil
	}
	return "", fmt.Errorf("%q: want %s, %s, %s, %s or %s", s, Read, Run, Operate, Admin, Backup)
}

// May reports whether this role includes another. The empty role includes none.
func (r Role) May(other Role) bool {
	if other == Backup {
		return r == Backup || r == Admin
	}
	return other.rank() > 0 && r.rank() >= other.rank()
}

func (r Role) rank() int {
	for i, known := range Roles() {
		if r == known {
			return i + 1
		}
	}
	return 0
}

// NoLimit is the value of a field of Limits that disables the limit.
const NoLimit = -1

// MaxLimit is the highest value of a limit.
const MaxLimit = 1_000_000

// Limits are the limits of one key. 0 is the daemon's default.
type Limits struct {
	Rate        int // requests per second, at each control node
	Concurrency int // concurrent requests, at each control node
	Quota       int // tasks that wait for a node
}

// Over replaces zero values with defaults.
func (l Limits) Over(defaults Limits) Limits {
	return Limits{Rate: cmp.Or(l.Rate, defaults.Rate), Concurrency: cmp.Or(l.Concurrency, defaults.Concurrency),
		Quota: cmp.Or(l.Quota, defaults.Quota)}
}

// Principal is an authenticated caller.
type Principal struct {
	Key    string
	Owner  string // of the caller's tasks; see Key.Owner
	Role   Role
	Limits Limits
	// Proof identifies the stored hash that the secret was compared with; see ProofOf. The
	// secret is valid only while the key has that hash.
	Proof [32]byte
	// OldSecret says that a rotation had replaced the secret when it was checked.
	OldSecret bool
	// Person names a caller who has logged in, and is empty for other callers; see Rule.
	Person string
	// Until is when the secret of such a caller ends, or the token that stands in for it. It is zero if neither was
	// checked.
	Until time.Time
}

// Limit returns when something ends that the caller asks for until a given time, where zero means for ever. Nothing
// outlasts the login with which it was asked for.
func (p Principal) Limit(until time.Time) time.Time {
	if !p.Until.IsZero() && (until.IsZero() || p.Until.Before(until)) {
		return p.Until
	}
	return until
}

// WithToken returns the principal of a caller whose token ends at the given time.
func (p Principal) WithToken(until time.Time) Principal {
	if p.Person != "" {
		p.Until = until
	}
	return p
}

// Key is a stored API key, without its secret.
type Key struct {
	ID     string
	Name   string // for people
	Role   Role
	Hash   string // SHA-256 or bcrypt hash of the secret; empty once revoked
	Team   string // whose tasks it shares; empty: it has tasks of its own
	Limits Limits
	// Ceilings are the same for all keys of a team.
	Ceilings Ceilings
	// Rule is set if the key is an access rule, or is derived from one.
	Rule *Rule

	CreatedAt time.Time
	CreatedBy string    // a key; empty: the cluster itself, when it was created
	RevokedAt time.Time // zero: the key is not revoked
	RevokedBy string
	Stopped   bool      // its work was stopped when it was revoked, or later
	LastUsed  time.Time // the start of the last day (UTC) on which it was used; zero: no use is known

	Expiry
	Rotation
}

// Counts reports whether the key is not revoked. It may have expired.
func (k *Key) Counts() bool { return k.RevokedAt.IsZero() }

// IsAdminAt reports whether the key is a valid admin key with a secret of its own. An access rule does not count,
// because nobody can log in while its issuer is down.
func (k *Key) IsAdminAt(now time.Time) bool {
	return k.Role == Admin && k.Rule == nil && k.ValidAt(now)
}

// ValidAt reports whether the key is neither revoked nor expired.
func (k *Key) ValidAt(now time.Time) bool { return k.Counts() && !k.ExpiredAt(now) }

// Token is a join token, with which one node, or as many as Uses says, can get its first
// certificate.
type Token struct {
	Hash      [32]byte // SHA-256 of its secret
	Role      string   // of the node: control or agent
	CreatedAt time.Time
	CreatedBy string
	// Proof is that of the secret with which CreatedBy has made the token, and the token ends with that secret. It is
	// zero if the token is older than log version 10, and the key has not been rotated since.
	Proof     [32]byte
	ExpiresAt time.Time
	// SessionUntil is the Principal.Until of the caller who has made a link to the dashboard.
	SessionUntil time.Time

	SpentAt time.Time // zero: it can be used
	Node    string    // the last node that used it
	Request [32]byte  // SHA-256 of that node's certificate request

	// Uses is how many nodes it admits; 0 is 1. Spends are the uses of a token for
	// several nodes.
	Uses   int
	Spends []TokenUse
}

// TokenUse is one node that a token for several nodes has admitted.
type TokenUse struct {
	Node    string
	Request [32]byte
	At      time.Time
}

// MadeBy reports whether the token was made with a caller's key and secret.
func (t *Token) MadeBy(who Principal) bool {
	return t.CreatedBy == who.Key && (t.Proof == [32]byte{} || t.Proof == who.Proof)
}

// Several reports whether the token is for more than one node.
func (t *Token) Several() bool { return t.Uses > 1 }

// Admitted reports whether the token has admitted this node with the same request.
// Repeating the request is allowed, because an answer may be lost.
func (t *Token) Admitted(node string, request [32]byte) bool {
	if !t.Several() {
		return !t.SpentAt.IsZero() && t.Node == node && t.Request == request
	}
	return !t.Withdrawn() && slices.ContainsFunc(t.Spends, func(u TokenUse) bool { return u.Node == node && u.Request == request })
}

// Withdrawn reports whether the token was withdrawn before a node used it.
func (t *Token) Withdrawn() bool { return !t.SpentAt.IsZero() && t.Request == [32]byte{} }

// Revoked is a revoked certificate, or all certificates of a node.
type Revoked struct {
	Serial    string // hexadecimal; empty: all of Node's from before RevokedAt
	Node      string
	RevokedAt time.Time
	RevokedBy string
	ExpiresAt time.Time // when it can be deleted, because the certificate has expired
}
