// Package auth manages API keys. Keyring checks the keys and secrets of callers against the
// replicated state and an htpasswd file. Keys creates and changes keys, and UseRecorder notes when they were last used.
package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"ecs/control/limit"
	"ecs/control/state"
	"ecs/internal/access"
)

const (
	// maxSecret and maxKey are the maximum lengths of secrets and keys, in bytes.
	maxSecret = 256
	maxKey    = access.MaxPersonKey
	// maxRemembered limits how many verified pairs of key and secret are remembered.
	maxRemembered = 2 * state.MaxKeys
	// An address may send guessBurst wrong secrets at once, then guessesPerMinute.
	guessBurst       = 20
	guessesPerMinute = 30
	// maxAddresses limits for how many addresses wrong secrets are counted.
	maxAddresses = 10_000
)

// Authenticator checks API keys. Its methods may be called concurrently. Keyring and Operator implement it.
type Authenticator interface {
	// Behind reports whether this node may not know of revocations yet, because it has just started. No key is valid
	// until Behind returns false, which it then does for ever.
	Behind() bool
	Remembered(key, secret string) (access.Principal, bool)
	Authenticate(ctx context.Context, a Attempt) (access.Principal, error)
	// Holder returns the principal of a key without checking a secret. stamp changes when
	// the key's secret does. ok is false if the key is not valid.
	Holder(key string) (who access.Principal, stamp string, ok bool)
	// FormerHolder is like Holder for the secret that a rotation has replaced. ok is true only during the overlap.
	FormerHolder(key string) (who access.Principal, stamp string, ok bool)
	// StillValid reports whether an authenticated caller's key and secret are still valid.
	StillValid(who access.Principal) bool
	// Changed returns a channel that is closed when the result of StillValid may have
	// changed. Some changes do not close it, so also call StillValid after the returned time, unless that is 0.
	Changed() (changed <-chan struct{}, again time.Duration)
}

// LimitGuesses is the name of the limit on wrong secrets in a *limit.Excess.
const LimitGuesses = "guesses"

// Guesses is the limit on wrong secrets from one address.
func Guesses() limit.Bound {
	return limit.Bound{Rate: float64(guessesPerMinute) / 60, Burst: guessBurst}
}

// Attempt is a key and a secret that came with a request.
type Attempt struct {
	Key, Secret string
	From        string // the caller's address, for the limit on wrong secrets
}

// ErrBehind means that this node can't check a key now: it may not have received the
// newest keys yet, and can't reach the leader to ask.
var ErrBehind = errors.New("the keys on this node are not up to date")

// ErrWrongSecret means that the key does not exist or the secret is wrong.
var ErrWrongSecret = errors.New("wrong key or secret")

// Record is the replicated state, which has the API keys. Its methods may be called
// concurrently.
type Record interface {
	Snapshot() *state.Snapshot
	// Sync waits, for a few seconds at most, until Snapshot includes everything that was
	// committed before the call.
	Sync(ctx context.Context) error
	// CaughtUp reports whether Sync has succeeded since this node started.
	CaughtUp() bool
}

// Keyring checks keys against the replicated state and an htpasswd file. Its methods may
// be called concurrently.
//
// Secrets that the service generates are random, so SHA-256 is enough for them, and a
// check takes a microsecond. Keys of earlier versions and of htpasswd files have slow
// password hashes. Those are checked one at a time, so that wrong secrets occupy at most
// one CPU core. A correct pair is remembered until its hash changes.
type Keyring struct {
	file     *Htpasswd
	fileRole access.Role
	record   Record
	guesses  *limit.Limiter
	hashing  chan struct{} // holds one element while a slow hash is computed

	now    func() time.Time
	passed passedDeadlines

	personMAC MAC // nil: the secrets of people are refused

	macKey   []byte // key of the MACs in verified
	mu       sync.Mutex
	verified map[string][sha256.Size]byte // by API key
}

// NewKeyring returns a Keyring for an htpasswd file and the replicated state. All keys of
// the file have the given role. Either source may be nil.
func NewKeyring(file *Htpasswd, role access.Role, record Record) *Keyring {
	memory := make([]byte, sha256.Size)
	_, _ = rand.Read(memory) // never returns an error, see crypto/rand
	return &Keyring{
		file: file, fileRole: role, record: record, macKey: memory, now: time.Now,
		guesses:  limit.New(maxAddresses),
		hashing:  make(chan struct{}, 1),
		verified: make(map[string][sha256.Size]byte),
	}
}

// LogTo sets the logger for changes of the htpasswd file, unless it was set before.
func (k *Keyring) LogTo(log *slog.Logger) {
	if k.file != nil {
		k.file.logTo(log)
	}
}

// Behind implements Authenticator. After a start, the state is that of the last snapshot until a leader says which later
// entries are committed.
func (k *Keyring) Behind() bool { return k.record != nil && !k.record.CaughtUp() }

// Holder implements Authenticator. ok is also false while this node is Behind.
func (k *Keyring) Holder(key string) (who access.Principal, stamp string, ok bool) {
	return k.holder(key, 0)
}

// FormerHolder implements Authenticator.
func (k *Keyring) FormerHolder(key string) (who access.Principal, stamp string, ok bool) {
	return k.holder(key, 1)
}

func (k *Keyring) holder(key string, position int) (who access.Principal, stamp string, ok bool) {
	valid := k.find(key)
	if k.Behind() || position >= len(valid) {
		return access.Principal{}, "", false
	}
	return valid[position].Principal, valid[position].stored, true
}

// Remembered accepts a key and its secret if checking them takes only microseconds, because the
// secret has a fast hash or was verified before. Otherwise the caller must use Authenticate.
func (k *Keyring) Remembered(key, secret string) (access.Principal, bool) {
	if k.Behind() || len(key) > maxKey || len(secret) > maxSecret {
		return access.Principal{}, false
	}
	for _, e := range k.find(key) {
		if e.slow && k.isVerified(key, k.mac(key, secret, e.stored)) || !e.slow && e.matches(secret) {
			return e.callerWith(secret), true
		}
	}
	return access.Principal{}, false
}

// StillValid reports whether an authenticated caller's key and secret are still valid, with the same
// rights. Its limits may have changed.
func (k *Keyring) StillValid(who access.Principal) bool {
	if !who.Until.IsZero() && !k.now().Before(who.Until) {
		return false
	}
	return slices.ContainsFunc(k.find(who.Key), func(e entry) bool {
		who.Limits, who.OldSecret, who.Until = e.Limits, e.OldSecret, e.Until
		return e.Principal == who
	})
}

// MadeByAdmin reports whether the secret with which a token was made is still that of a valid admin key. It also
// answers while this node is Behind, so the caller must catch up and ask again before it accepts the token.
func (k *Keyring) MadeByAdmin(t *access.Token) bool {
	return slices.ContainsFunc(k.find(t.CreatedBy), func(e entry) bool {
		return t.MadeBy(e.Principal) && e.Role.May(access.Admin)
	})
}

// Changed returns a channel that is closed when keys in the replicated state change, and when to
// look for expired keys or at the htpasswd file; 0 if neither is needed.
func (k *Keyring) Changed() (changed <-chan struct{}, again time.Duration) {
	if k.record != nil {
		sn := k.record.Snapshot()
		changed = sn.WatchKeys()
		if next, ok := sn.NextKeyExpiry(); ok {
			again = pauseUntil(next, k.now())
		}
	}
	if k.file != nil && (again == 0 || again > checkInterval) {
		again = checkInterval
	}
	return changed, again
}

// Authenticate checks a key and its secret. The error is ErrWrongSecret, an *ExpiredError, ErrBehind, a
// *limit.Excess after too many wrong secrets from the same address, or the context's error.
func (k *Keyring) Authenticate(ctx context.Context, a Attempt) (access.Principal, error) {
	if p, ok := k.Remembered(a.Key, a.Secret); ok {
		return p, nil
	}
	if k.Behind() {
		return access.Principal{}, ErrBehind
	}
	if err := k.mayGuess(a); err != nil {
		return access.Principal{}, k.expiredOr(a, err)
	}
	checked := k.find(a.Key)
	who, err := k.check(ctx, a, checked)
	if !errors.Is(err, ErrWrongSecret) {
		return who, err
	}
	k.guesses.Spend(a.From, Guesses(), time.Now())
	if k.record == nil {
		return access.Principal{}, err
	}
	// This node may not have received the key yet. The guess is already counted, so that
	// wrong secrets can't cause more requests to the leader than guesses are allowed.
	if err := k.record.Sync(ctx); err != nil {
		return access.Principal{}, errors.Join(ErrBehind, err)
	}
	unchecked := slices.DeleteFunc(k.find(a.Key), func(e entry) bool {
		return slices.ContainsFunc(checked, func(old entry) bool { return old.stored == e.stored })
	})
	who, err = k.check(ctx, a, unchecked)
	if errors.Is(err, ErrWrongSecret) {
		return access.Principal{}, k.expiredOr(a, err)
	}
	if err == nil {
		k.guesses.Refund(a.From, Guesses(), time.Now())
	}
	return who, err
}

func (k *Keyring) mayGuess(a Attempt) error {
	return k.guesses.Check(a.From, Guesses(), LimitGuesses, time.Now())
}

// check returns the principal of the entry that matches a secret.
func (k *Keyring) check(ctx context.Context, a Attempt, entries []entry) (access.Principal, error) {
	if len(a.Key) > maxKey || len(a.Secret) > maxSecret {
		return access.Principal{}, ErrWrongSecret
	}
	for _, e := range entries {
		if e.slow { // a rotation stores a fast hash, so a slow one is the last entry
			return k.checkSlowly(ctx, a, e)
		}
		if e.matches(a.Secret) {
			return e.callerWith(a.Secret), nil
		}
	}
	return access.Principal{}, ErrWrongSecret
}

// checkSlowly is check for a slow password hash, which takes tens of milliseconds.
func (k *Keyring) checkSlowly(ctx context.Context, a Attempt, e entry) (access.Principal, error) {
	select {
	case k.hashing <- struct{}{}:
		defer func() { <-k.hashing }()
	case <-ctx.Done():
		return access.Principal{}, ctx.Err()
	}
	// The limit may have been reached while this request waited.
	if err := k.mayGuess(a); err != nil {
		return access.Principal{}, err
	}
	mac := k.mac(a.Key, a.Secret, e.stored)
	if !k.isVerified(a.Key, mac) && !e.matches(a.Secret) {
		return access.Principal{}, ErrWrongSecret
	}
	if !k.StillValid(e.Principal) { // it was revoked or changed in the meantime
		return access.Principal{}, ErrWrongSecret
	}
	k.setVerified(a.Key, mac)
	return e.Principal, nil
}

func (k *Keyring) mac(key, secret, stored string) (sum [sha256.Size]byte) {
	text := make([]byte, 0, 3*8+len(key)+len(secret)+len(stored))
	for _, part := range []string{key, secret, stored} {
		text = binary.BigEndian.AppendUint64(text, uint64(len(part)))
		text = append(text, part...)
	}
	m := hmac.New(sha256.New, k.macKey)
	m.Write(text)
	m.Sum(sum[:0])
	return sum
}

func (k *Keyring) isVerified(key string, mac [sha256.Size]byte) bool {
	k.mu.Lock()
	was, ok := k.verified[key]
	k.mu.Unlock()
	return ok && hmac.Equal(was[:], mac[:])
}

func (k *Keyring) setVerified(key string, mac [sha256.Size]byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.verified) >= maxRemembered {
		clear(k.verified) // most of them belong to deleted keys
	}
	k.verified[key] = mac
}
