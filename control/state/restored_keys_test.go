package state_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/version"
)

// restoredFrom returns a world that continues with an earlier state of w, at the time of w.
func (w *world) restoredFrom(sn *state.Snapshot) *world {
	w.t.Helper()
	next := &world{t: w.t, store: state.NewStore(state.Limits{}), index: sn.Index() + 100, now: w.now}
	if err := next.store.Restore(bytes.NewReader(written(w.t, sn))); err != nil {
		w.t.Fatal(err)
	}
	return next
}

func (w *world) putKeys(role access.Role, ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.must(state.PutKey{Key: access.Key{ID: id, Name: "name of " + id, Hash: "hash-" + id, Role: role}})
	}
}

// changeAccess applies a random command about keys or certificates, which may be refused.
func (w *world) changeAccess(r *rand.Rand) {
	id := fmt.Sprint("key-", r.IntN(8))
	hash := fmt.Sprint("hash-", r.Uint64())
	span := time.Duration(r.IntN(4)) * 5 * time.Second
	expiring := access.Key{ID: id, Hash: hash, Role: access.Roles()[r.IntN(4)]}
	if span > 0 {
		expiring.ExpiresAt = w.now.Add(span)
	}
	choices := []state.Command{
		state.PutKey{Key: expiring},
		state.PutKey{Key: expiring},
		state.RevokeKey{ID: id, Stop: r.IntN(2) == 0},
		state.RotateKey{ID: id, Hash: hash, Overlap: span},
		state.UpdateKey{Key: expiring, Fields: []string{access.FieldExpiry}},
		state.ExpireKeys{},
		state.RevokeCertificate{Certificate: access.Revoked{Node: id}},
	}
	w.do(choices[r.IntN(len(choices))])
}

// accessOf describes what decides whether the secrets of a key are accepted.
func accessOf(k *access.Key) string {
	if !k.Counts() {
		return fmt.Sprint("revoked, stopped: ", k.Stopped)
	}
	return fmt.Sprint(k.Hash, k.Rotation, k.Expiry)
}

func TestAnyRestoredStateGetsTheAccessOfTheNewestOne(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t)
		w.must(state.UseLogVersion{LogVersion: version.Log})
		var states []*state.Snapshot
		for range 60 {
			w.changeAccess(r)
			states = append(states, w.sn())
		}
		own, newest := r.IntN(len(states)), 0
		restored, twin := w.restoredFrom(states[own]), w.restoredFrom(states[own])
		for range 4 {
			i := r.IntN(len(states))
			before := written(t, restored.sn())
			kept := restored.store.KeepRevocations(states[i], w.now)
			after := written(t, restored.sn())
			if i <= max(own, newest) && (len(kept) > 0 || !bytes.Equal(before, after)) {
				t.Fatalf("seed %d: the older state %d has changed the state: %q", seed, i, kept)
			}
			same := twin.store.KeepRevocations(states[i], w.now)
			if !slices.Equal(kept, same) || !bytes.Equal(after, written(t, twin.sn())) {
				t.Fatalf("seed %d: equal merges differ", seed)
			}
			newest = max(newest, own, i)
		}
		got := w.restoredFrom(restored.sn()).sn()
		for want := range states[newest].Keys() {
			switch k := got.Key(want.ID); {
			case want.Counts() && states[own].Key(want.ID) == nil:
				if k != nil {
					t.Fatalf("seed %d: the merge has added %+v", seed, k)
				}
			case k == nil || accessOf(k) != accessOf(want):
				t.Fatalf("seed %d: got %+v, want %+v", seed, k, want)
			}
		}
		for want := range states[newest].Revoked() {
			if r := got.RevokedNode(want.Node); r == nil || !r.RevokedAt.Equal(want.RevokedAt) {
				t.Fatalf("seed %d: got %+v, want %+v", seed, r, want)
			}
		}
	}
}

func TestARestoreKeepsRevocationsThatAFullListHasLost(t *testing.T) {
	w := newWorld(t)
	w.putKeys(access.Run, "lost", "valid")
	old := w.sn()
	w.must(state.RevokeKey{ID: "lost"})
	for i := range 1000 {
		w.putKeys(access.Run, fmt.Sprint(i))
		w.must(state.RevokeKey{ID: fmt.Sprint(i)})
	}
	restored := w.restoredFrom(old)
	restored.putKeys(access.Run, "newer")
	kept := restored.store.KeepRevocations(w.sn(), w.now)
	if want := []string{`API key "name of lost" (lost) is revoked`}; !slices.Equal(kept, want) {
		t.Errorf("got %q, want %q", kept, want)
	}
	sn := restored.sn()
	if k := sn.Key("lost"); k != nil && k.Counts() || sn.KeyCount() != 1002 {
		t.Errorf("got %+v among %d keys, want 1,000 revoked keys and two others", k, sn.KeyCount())
	}
}

func TestARestoreStopsWorkAndRevokesLinks(t *testing.T) {
	w := newWorld(t)
	w.must(state.UseLogVersion{LogVersion: version.Log})
	w.putKeys(access.Admin, "ann", "bob")
	w.submit("stolen")
	w.submit("shared", owned("bob"))
	old := w.sn()
	w.must(state.RevokeKey{ID: "ann", Stop: true})
	w.must(state.RevokePortLinks{Task: "shared"})
	restored := w.restoredFrom(old)
	restored.store.KeepRevocations(w.sn(), w.now)
	if got := restored.task("stolen"); got.State != task.Finished {
		t.Errorf("the task of the stopped key is %v", got.State)
	}
	got := restored.task("shared")
	if got.State == task.Finished || !got.LinksRevokedAt.Equal(w.task("shared").LinksRevokedAt) {
		t.Errorf("got a task that is %v, with links revoked at %v", got.State, got.LinksRevokedAt)
	}
}

func TestARestoreRaisesTheLogVersionOnlyIfItMust(t *testing.T) {
	later := access.Key{ID: "later", Hash: "x", Role: access.Run, Team: "team"}
	reader := access.Key{ID: "later", Hash: "x", Role: access.Read}
	expiring := access.Key{ID: "ann", Expiry: access.Expiry{ExpiresAt: time.Unix(1<<32, 0)}}
	for _, c := range []struct {
		want     uint32
		commands []state.Command
	}{
		{8, []state.Command{state.NoteKeyUse{IDs: []string{"ann"}}, state.RevokeKey{ID: "ann"}}},
		{8, []state.Command{state.PutKey{Key: later}, state.NoteKeyUse{IDs: []string{"later"}},
			state.UpdateKey{Key: later, Fields: []string{access.FieldRunning}}, state.RevokeKey{ID: "later"}}},
		{9, []state.Command{state.RevokePortLinks{Task: "task"}}},
		{10, []state.Command{state.RevokeKey{ID: "ann", Stop: true}}},
		{10, []state.Command{state.RotateKey{ID: "ann", Hash: "new"}}},
		{10, []state.Command{state.UpdateKey{Key: expiring, Fields: []string{access.FieldExpiry}}}},
		{10, []state.Command{state.PutKey{Key: reader}, state.RevokeKey{ID: "later"}}},
	} {
		w := newWorld(t)
		w.must(state.UseLogVersion{LogVersion: 8})
		w.putKeys(access.Run, "ann")
		w.must(state.PutKey{Key: access.Key{ID: "mate", Hash: "x", Role: access.Run, Team: "team",
			Ceilings: access.Ceilings{Running: 3}}})
		w.submit("task")
		restored := w.restoredFrom(w.sn())
		w.must(state.UseLogVersion{LogVersion: version.Log})
		for _, cmd := range c.commands {
			w.must(cmd)
		}
		restored.store.KeepRevocations(w.sn(), w.now)
		if got := restored.sn().LogVersion(); got != c.want {
			t.Errorf("%+v: got log version %d, want %d", c.commands, got, c.want)
		}
		if got := restored.sn().CeilingsOf(later.Owner()); got == nil || got.Running != 3 {
			t.Errorf("%+v: the quotas of the team have become %+v", c.commands, got)
		}
	}
}

func TestARestoreRevivesNoLinkToADeletedSandbox(t *testing.T) {
	w := imageWorld(t)
	w.submit("box", func(t *task.Task) { t.Spec.Exec, t.Spec.Idle = true, true })
	restored := w.restoredFrom(w.sn())
	w.must(state.RevokePortLinks{Task: "box"})
	revokedAt := w.task("box").LinksRevokedAt
	w.must(state.Stop{Task: "box", Outcome: task.Cancelled})
	w.must(state.Forget{Tasks: []task.ID{"box"}})
	restored.store.KeepRevocations(w.sn(), w.now)
	if got := restored.task("box").LinksRevokedAt; got.Before(revokedAt) {
		t.Errorf("the links are revoked as of %v, want %v or later", got, revokedAt)
	}
}
