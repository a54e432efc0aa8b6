// Package auth manages API keys. Keyring checks the keys and secrets of callers against the
// replicated state and an htpasswd file. Keys creates, changes and revokes keys.
package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"time"

	"ecs/control/limit"
	"ecs/control/state"
	"ecs/internal/access"
)

const (
	// maxSecret is the maximum length of keys and secrets, in bytes.
	maxSecret = 256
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
	// StillValid reports whether an authenticated caller's key is valid and unchanged.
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
		file: file, fileRole: role, record: record, macKey: memory,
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

// entry is a valid API key.
type entry struct {
	access.Principal
	hash
}

// find looks a key up. The file is not used for keys that were revoked in the state.
func (k *Keyring) find(key string) (entry, bool) {
	if k.record != nil {
		if r := k.record.Snapshot().Key(key); r != nil {
			if !r.Counts() {
				return entry{}, false
			}
			return entry{access.Principal{Key: r.ID, Owner: r.Owner(), Role: r.Role, Limits: r.Limits, Proof: sha256.Sum256([]byte(r.Hash))},
				parseStoredHash(r.Hash)}, true
		}
	}
	if k.file == nil {
		return entry{}, false
	}
	h, ok := k.file.current().users[key]
	if !ok {
		return entry{}, false
	}
	return entry{access.Principal{Key: key, Owner: key, Role: k.fileRole, Proof: sha256.Sum256([]byte(h.stored))}, h}, true
}

// Behind implements Authenticator. After a start, the state is that of the last snapshot until a leader says which later
// entries are committed.
func (k *Keyring) Behind() bool { return k.record != nil && !k.record.CaughtUp() }

// Holder returns the principal of a key without checking a secret. stamp changes when the
// key's secret does. ok is false if the key is not valid, or this node is Behind.
func (k *Keyring) Holder(key string) (who access.Principal, stamp string, ok bool) {
	if k.Behind() {
		return access.Principal{}, "", false
	}
	e, ok := k.find(key)
	return e.Principal, e.stored, ok
}

// Remembered accepts a key and its secret if checking them takes only microseconds, because the
// secret has a fast hash or was verified before. Otherwise the caller must use Authenticate.
func (k *Keyring) Remembered(key, secret string) (access.Principal, bool) {
	if k.Behind() || len(key) > maxSecret || len(secret) > maxSecret {
		return access.Principal{}, false
	}
	e, ok := k.find(key)
	switch {
	case !ok:
		return access.Principal{}, false
	case e.slow:
		ok = k.isVerified(key, k.mac(key, secret, e.stored))
	default:
		ok = e.matches(secret)
	}
	if !ok {
		return access.Principal{}, false
	}
	return e.Principal, true
}

// StillValid reports whether an authenticated caller's key is valid and has the same secret and
// rights. Its limits may have changed.
func (k *Keyring) StillValid(who access.Principal) bool {
	e, ok := k.find(who.Key)
	who.Limits = e.Limits
	return ok && e.Principal == who
}

// Holds reports whether a key is valid and has the rights of a role.
func (k *Keyring) Holds(key string, role access.Role) bool {
	e, ok := k.find(key)
	return ok && e.Role.May(role)
}

// Changed returns a channel that is closed when keys in the replicated state change, and
// how often to check the htpasswd file; 0 if there is none.
func (k *Keyring) Changed() (changed <-chan struct{}, again time.Duration) {
	if k.record != nil {
		changed = k.record.Snapshot().WatchKeys()
	}
	if k.file != nil {
		again = checkInterval
	}
	return changed, again
}

// Authenticate checks a key and its secret. The error is ErrWrongSecret, ErrBehind, a
// *limit.Excess after too many wrong secrets from the same address, or the context's error.
func (k *Keyring) Authenticate(ctx context.Context, a Attempt) (access.Principal, error) {
	if p, ok := k.Remembered(a.Key, a.Secret); ok {
		return p, nil
	}
	if k.Behind() {
		return access.Principal{}, ErrBehind
	}
	if err := k.mayGuess(a); err != nil {
		return access.Principal{}, err
	}
	checked, err := k.check(ctx, a)
	if !errors.Is(err, ErrWrongSecret) {
		return checked.Principal, err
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
	if e, _ := k.find(a.Key); e.stored == checked.stored {
		return access.Principal{}, ErrWrongSecret
	}
	if checked, err = k.check(ctx, a); err == nil {
		k.guesses.Refund(a.From, Guesses(), time.Now())
	}
	return checked.Principal, err
}

func (k *Keyring) mayGuess(a Attempt) error {
	return k.guesses.Check(a.From, Guesses(), LimitGuesses, time.Now())
}

// check compares a pair with the key as this node knows it. With ErrWrongSecret it also
// returns the hash that the secret does not match.
func (k *Keyring) check(ctx context.Context, a Attempt) (entry, error) {
	if len(a.Key) > maxSecret || len(a.Secret) > maxSecret {
		return entry{}, ErrWrongSecret
	}
	e, known := k.find(a.Key)
	switch {
	case !known:
		return entry{}, ErrWrongSecret
	case e.slow:
		return k.checkSlowly(ctx, a)
	case !e.matches(a.Secret):
		return entry{hash: e.hash}, ErrWrongSecret
	}
	return e, nil
}

// checkSlowly is check for a slow password hash, which takes tens of milliseconds.
func (k *Keyring) checkSlowly(ctx context.Context, a Attempt) (entry, error) {
	select {
	case k.hashing <- struct{}{}:
		defer func() { <-k.hashing }()
	case <-ctx.Done():
		return entry{}, ctx.Err()
	}
	// The limit and the key may have changed while this request waited.
	if err := k.mayGuess(a); err != nil {
		return entry{}, err
	}
	e, known := k.find(a.Key)
	if !known {
		return entry{}, ErrWrongSecret
	}
	mac := k.mac(a.Key, a.Secret, e.stored)
	if !k.isVerified(a.Key, mac) && !e.matches(a.Secret) {
		return entry{hash: e.hash}, ErrWrongSecret
	}
	if now, _ := k.find(a.Key); now.stored != e.stored {
		return entry{hash: e.hash}, ErrWrongSecret // revoked or changed in the meantime
	}
	k.setVerified(a.Key, mac)
	return e, nil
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
