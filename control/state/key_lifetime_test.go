package state_test

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
)

// addKeyLifetimes adds a key that has expired and was extended, and one that was rotated twice.
func addKeyLifetimes(w *world) {
	expiresIn := func(life time.Duration) access.Key {
		k := aKey("expiring", access.Run)
		k.ExpiresAt = w.now.Add(life)
		return k
	}
	w.must(state.PutKey{Key: expiresIn(time.Minute)})
	w.must(state.PutKey{Key: aKey("rotated", access.Run)})
	w.must(state.RotateKey{ID: "rotated", Hash: "second", Overlap: time.Hour, By: "admin"})
	w.must(state.RotateKey{ID: "rotated", Hash: "third", Overlap: time.Minute, By: "rotated", Proof: access.ProofOf("second")})
	w.must(state.NoteKeyUse{IDs: []string{"rotated"}})
	w.must(state.ExpireKeys{})
	if w.sn().Key("expiring").Expired || w.sn().Key("rotated").FormerHash != "second" {
		w.t.Error("a key or a former secret has expired too early")
	}
	w.now = w.now.Add(2 * time.Minute)
	w.must(state.ExpireKeys{})
	if k := w.sn().Key("rotated"); !w.sn().Key("expiring").Expired || k.FormerHash != "" || k.Expired {
		w.t.Error("want the key and the former secret to have expired, and nothing else")
	}
	w.must(state.UpdateKey{Key: expiresIn(time.Hour), Fields: []string{access.FieldExpiry}})
	if !w.sn().Key("expiring").ValidAt(w.now) {
		w.t.Error("the extended key is not valid")
	}
}

func TestKeysExpireAndAreExtended(t *testing.T) { addKeyLifetimes(newWorld(t)) }

// A restore takes the secret with the later time.
func TestARotationIsLaterThanTheLastOneWhateverTheClockSays(t *testing.T) {
	w := newWorld(t)
	w.must(state.PutKey{Key: aKey("k", access.Run)})
	w.must(state.RotateKey{ID: "k", Hash: "second"})
	first := w.sn().Key("k").RotatedAt
	w.now = w.now.Add(-time.Hour)
	w.must(state.RotateKey{ID: "k", Hash: "third"})
	if second := w.sn().Key("k").RotatedAt; !second.After(first) {
		t.Errorf("got %s after %s", second, first)
	}
}
