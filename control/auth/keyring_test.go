package auth

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/proto"

	"ecs/control/limit"
	"ecs/control/state"
	"ecs/internal/access"
	ecsv1 "ecs/proto/ecs/v1"
)

// record is the replicated state of one node.
type record struct {
	*state.Store
	t        testing.TB
	starting bool
	behind   error
	catchUp  func() // applies what Sync has to wait for
	syncs    int
}

func newRecord(t testing.TB) *record { return &record{Store: state.NewStore(state.Limits{}), t: t} }

func (r *record) CaughtUp() bool { return !r.starting }

func (r *record) Sync(context.Context) error {
	r.syncs++
	if r.catchUp != nil && r.behind == nil {
		r.catchUp()
	}
	return r.behind
}

func (r *record) apply(commands ...state.Command) {
	r.t.Helper()
	entry := new(ecsv1.Entry)
	for _, c := range commands {
		entry.Commands = append(entry.Commands, state.ToWire(c, time.Now()))
	}
	text, err := proto.Marshal(entry)
	if err != nil {
		r.t.Fatal(err)
	}
	outs, err := r.Apply(r.Snapshot().Index()+1, text)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, out := range outs {
		if out.Err != nil {
			r.t.Fatal(out.Err)
		}
	}
}

func (r *record) put(id, hash string, role access.Role) {
	r.t.Helper()
	r.apply(state.PutKey{Key: access.Key{ID: id, Role: role, Hash: hash, Limits: access.Limits{Rate: 3}}})
}

func TestKeysOfTheRecordAndOfTheFile(t *testing.T) {
	k := fileRing(t, "f:"+hashed(t, "file", bcrypt.MinCost), "gone:"+hashed(t, "file", bcrypt.MinCost))
	r := newRecord(t)
	k.record = r
	r.put("new", HashSecret("random"), access.Admin)
	r.put("admin", HashSecret("x"), access.Admin) // needed because the last admin key can't be revoked
	r.put("old", hashed(t, "random", bcrypt.MinCost), access.Run)
	ask := func(key, secret string) (access.Principal, error) {
		who, err := k.Authenticate(t.Context(), Attempt{key, secret, ""})
		if err == nil && !k.StillValid(who) {
			t.Errorf("%s was authenticated, but is not valid", key)
		}
		who.Proof = [32]byte{}
		return who, err
	}
	limits := access.Limits{Rate: 3}
	for range 2 { // first checked, then remembered
		for key, want := range map[string]access.Principal{
			"new": {Key: "new", Owner: "new", Role: access.Admin, Limits: limits},
			"old": {Key: "old", Owner: "old", Role: access.Run, Limits: limits},
		} {
			if who, err := ask(key, "random"); err != nil || who != want {
				t.Errorf("%s: got %+v, %v, want %+v", key, who, err, want)
			}
		}
		if who, err := ask("f", "file"); err != nil || who != (access.Principal{Key: "f", Owner: "f", Role: access.Operate}) {
			t.Errorf("got %+v, %v for the key of the file", who, err)
		}
	}
	for _, key := range []string{"new", "old"} {
		if _, ok := k.Remembered(key, "random"); !ok {
			t.Errorf("%s: a verified pair needs another slow check", key)
		}
		if _, ok := k.Remembered(key, "wrong"); ok {
			t.Errorf("%s: a wrong secret is accepted", key)
		}
		r.apply(state.RevokeKey{ID: key})
		if _, ok := k.Remembered(key, "random"); ok {
			t.Errorf("%s: a revoked key is remembered", key)
		}
		if _, err := ask(key, "random"); !errors.Is(err, ErrWrongSecret) {
			t.Errorf("%s: got %v for a revoked key", key, err)
		}
	}
	// A line in the file must not make a revoked key valid again.
	r.put("gone", HashSecret("random"), access.Run)
	r.apply(state.RevokeKey{ID: "gone"})
	if _, err := ask("gone", "file"); !errors.Is(err, ErrWrongSecret) {
		t.Errorf("got %v for a revoked key that is also in the file", err)
	}
}

// bcrypt uses the first 72 bytes only.
func TestSecretsLongerThanBcryptUsesAreRefused(t *testing.T) {
	secret := strings.Repeat("x", maxBcrypt)
	k := fileRing(t, "a:"+hashed(t, secret, bcrypt.MinCost))
	if right(k, "a", secret+"y") || !right(k, "a", secret) {
		t.Error("a secret with the same first 72 bytes is accepted, or the right one is refused")
	}
}

// After a restart a node has to check every key again, perhaps all at the same time.
func TestThousandKeysReturnAtOnce(t *testing.T) {
	const keys = 1000
	r := newRecord(t)
	for i := range keys {
		r.put(fmt.Sprint("key", i), HashSecret(fmt.Sprint("secret", i)), access.Run)
	}
	k := NewKeyring(nil, access.Run, r)
	k.hashing <- struct{}{} // a slow hash is being checked, which must not delay the others
	var callers sync.WaitGroup
	for i := range keys {
		callers.Go(func() {
			if _, err := k.Authenticate(t.Context(), Attempt{fmt.Sprint("key", i), fmt.Sprint("secret", i), "near"}); err != nil {
				t.Errorf("key %d: %v", i, err)
			}
		})
	}
	callers.Wait()
}

func TestWrongSecretsOfOneAddressAreLimited(t *testing.T) {
	r := newRecord(t)
	r.put("quick", HashSecret("right"), access.Run)
	for _, key := range []string{"quick", "a", "nobody"} {
		k := fileRing(t, "a:"+hashed(t, "right", bcrypt.MinCost))
		k.record = r
		refused := 0
		for i := range 200 {
			_, err := k.Authenticate(t.Context(), Attempt{key, fmt.Sprint(i), "1.2.3.4"})
			var e *limit.Excess
			switch {
			case errors.As(err, &e):
				refused++
				if e.Limit != LimitGuesses || e.RetryAfter <= 0 || e.RetryAfter > 2*time.Second {
					t.Fatalf("got %+v", e)
				}
			case !errors.Is(err, ErrWrongSecret):
				t.Fatal(err)
			}
		}
		if refused < 200-guessBurst-10 {
			t.Errorf("%s: the limit refused %d of 200 wrong secrets, want all after the first %d", key, refused, guessBurst)
		}
		if !right(k, "a", "right") {
			t.Error("another address is refused")
		}
		if _, err := k.Authenticate(t.Context(), Attempt{"quick", "right", "1.2.3.4"}); err != nil {
			t.Errorf("a correct secret is refused because of its address: %v", err)
		}
	}
}

// A node that is starting or lagging refuses no valid key, and does not count it as a
// wrong guess.
func TestLaggingNodeRefusesNoValidKey(t *testing.T) {
	r := newRecord(t)
	k := NewKeyring(nil, access.Run, r)
	ask := func(key, secret string) error {
		_, err := k.Authenticate(t.Context(), Attempt{key, secret, "1.2.3.4"})
		return err
	}
	r.starting = true
	for range 3 * guessBurst {
		if err := ask("new", "secret"); !errors.Is(err, ErrBehind) {
			t.Fatalf("got %v from a node that is starting", err)
		}
	}
	if r.syncs != 0 {
		t.Errorf("a node that is starting asked the leader %d times", r.syncs)
	}
	r.starting = false
	for i := range guessBurst + 5 { // created on another node and used on this one at once
		key := fmt.Sprint("new", i)
		r.catchUp = func() { r.put(key, HashSecret("secret"), access.Run) }
		if err := ask(key, "secret"); err != nil {
			t.Fatalf("key %d: %v", i, err)
		}
	}
	r.catchUp, r.behind = nil, errors.New("no leader")
	if err := ask("newest", "secret"); !errors.Is(err, ErrBehind) {
		t.Errorf("got %v from a node without a leader", err)
	}
	r.behind, r.syncs = nil, 0
	begun := time.Now()
	for range 5 * guessBurst {
		_ = ask("new1", "wrong")
	}
	if most := guessBurst + 1 + int(time.Since(begun).Seconds()*guessesPerMinute/60); r.syncs == 0 || r.syncs > most {
		t.Errorf("%d wrong secrets caused %d requests to the leader, want 1 to %d", 5*guessBurst, r.syncs, most)
	}
}

func TestKeyThatIsRemovedWhileItIsCheckedIsRefused(t *testing.T) {
	k := fileRing(t, "a:"+hashed(t, "one", bcrypt.MinCost))
	p := k.file.table.Load()
	was := p.users["a"]
	p.users["a"] = hash{stored: was.stored, slow: true, matches: func(s string) bool {
		k.file.table.Store(&passwords{info: p.info})
		return was.matches(s)
	}}
	if right(k, "a", "one") {
		t.Error("a deleted key is accepted")
	}
}

// BenchmarkKnownKey measures what authentication costs each request.
func BenchmarkKnownKey(b *testing.B) {
	old, err := HashForFirstRelease("secret")
	if err != nil {
		b.Fatal(err)
	}
	for name, stored := range map[string]string{"sha256": HashSecret("secret"), "bcrypt": old} {
		b.Run(name, func(b *testing.B) {
			r := newRecord(b)
			r.put("key", stored, access.Run)
			k := NewKeyring(nil, access.Run, r)
			for b.Loop() {
				if _, err := k.Authenticate(context.Background(), Attempt{"key", "secret", "1.2.3.4"}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// The state of a node that has just started lacks the revocations since its last snapshot.
func TestAStartingNodeAcceptsNoKeyOfItsSnapshot(t *testing.T) {
	r := newRecord(t)
	r.put("old", HashSecret("secret"), access.Run)
	k := NewKeyring(nil, access.Run, r)
	for _, starting := range []bool{true, false} {
		r.starting = starting
		_, remembered := k.Remembered("old", "secret")
		_, _, held := k.Holder("old")
		_, err := k.Authenticate(t.Context(), Attempt{"old", "secret", "1.2.3.4"})
		if remembered == starting || held == starting || errors.Is(err, ErrBehind) != starting {
			t.Errorf("starting %v: got remembered %v, held %v, and %v", starting, remembered, held, err)
		}
	}
}
