package state_test

import (
	"bytes"
	"maps"
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/version"
)

var setBackupKey = state.ChangeSettings{Set: map[string]string{"backup_key": "age1"}}

func (w *world) wantPending(causes ...string) {
	w.t.Helper()
	if got := slices.Sorted(maps.Keys(w.sn().Backups().Pending)); !slices.Equal(got, causes) {
		w.t.Fatalf("after entry %d, changes of %q are pending, want %q", w.index, got, causes)
	}
}

func TestChangesThatARestoreShouldKeepArePending(t *testing.T) {
	w := imageWorld(t)
	w.must(setBackupKey)
	w.must(state.PutKey{Key: aKey("ann", access.Run)})
	linked := w.submit("linked", owned("ann"))
	w.backUp("first", state.BackupInStore)
	expiry := state.UpdateKey{Fields: []string{access.FieldExpiry}}
	expiry.Key.ID, expiry.Key.ExpiresAt = "ann", w.now.Add(time.Minute)
	login := state.Login{Owner: "ann", Registry: "r.example"}
	stored := login
	stored.Sealed = []byte("password")
	for _, step := range []struct {
		cmd   state.Command
		cause string
	}{
		{setting("ann", "token", "1"), "owner ann"},
		{setting("ann", "token", "2"), "owner ann"},
		{setting("ann", "token", ""), "owner ann"},
		{state.SetLogin{Login: stored}, "owner ann"},
		{state.SetLogin{Login: login}, "owner ann"},
		{state.RotateKey{ID: "ann", Hash: "2", By: "ann", Proof: access.ProofOf(w.sn().Key("ann").Hash)}, "key ann"},
		{state.RotateKey{ID: "ann", Hash: "3", By: "root"}, state.CauseAdmins},
		{expiry, state.CauseAdmins},
		{state.RevokeKey{ID: "ann"}, state.CauseAdmins},
		{state.RevokeKey{ID: "ann", Stop: true}, state.CauseAdmins},
		{state.RevokeCertificate{Certificate: access.Revoked{Serial: "1"}}, state.CauseAdmins},
	} {
		w.must(step.cmd)
		w.wantPending(step.cause)
		w.backUp(w.now.String(), state.BackupInStore)
		w.must(step.cmd) // this changes nothing
		w.wantPending()
	}
	w.must(state.RevokePortLinks{Task: linked.ID}) // the task has been stopped
	w.wantPending()
	w.must(state.RevokePortLinks{Task: w.submit("running", owned("bob")).ID})
	w.wantPending("owner bob")
}

func TestTheExpiryAndUseOfAKeyAreNotPending(t *testing.T) {
	w := imageWorld(t)
	w.must(setBackupKey)
	w.backUp("first", state.BackupInStore)
	brief := aKey("ann", access.Run)
	brief.ExpiresAt = w.now.Add(2 * time.Second)
	w.must(state.PutKey{Key: brief})
	w.must(state.NoteKeyUse{IDs: []string{"ann"}})
	w.must(state.ExpireKeys{})
	if k := w.sn().Key("ann"); !k.Expired || k.LastUsed.IsZero() {
		t.Fatalf("got %+v, want a key that was used and has expired", k)
	}
	w.wantPending()
}

func TestABackupEndsOnlyThePendingChangesThatItContains(t *testing.T) {
	w := imageWorld(t)
	w.must(setBackupKey)
	w.must(state.BeginBackup{ID: "first", Kind: state.BackupInStore})
	w.must(setting("bob", "token", "1"))
	w.must(setting("ann", "token", "1"))
	saved := w.sn()
	w.must(setting("bob", "token", "2"))
	w.backUp("file", state.BackupInFile)
	w.must(state.AdvanceBackup{ID: "first", Index: saved.Index()})
	w.wantPending("owner ann", "owner bob")

	restored := state.NewStore(state.Limits{})
	if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
		t.Fatal(err)
	}
	if got, want := restored.Snapshot().Backups().Pending, w.sn().Backups().Pending; !maps.Equal(got, want) {
		t.Errorf("a snapshot has %v, want %v", got, want)
	}
	same(t, restored.Snapshot(), w.sn())

	w.must(state.AdvanceBackup{ID: "first", Index: saved.Index(), Complete: true})
	w.wantPending("owner bob")
	if got := saved.Backups().Pending; len(got) != 2 || got["owner bob"] >= saved.Index() {
		t.Errorf("an earlier snapshot has changed to %v", got)
	}
}

func TestNothingIsPendingInAClusterWithoutBackups(t *testing.T) {
	w := newWorld(t)
	wantAfterChange := func(causes ...string) {
		t.Helper()
		w.must(setting("ann", "token", w.now.String()))
		w.wantPending(causes...)
	}
	w.must(state.UseLogVersion{LogVersion: state.LogVersionKeyLifetimes - 1})
	w.must(setBackupKey)
	w.backUp("first", state.BackupInStore)
	wantAfterChange()

	w.must(state.UseLogVersion{LogVersion: version.Log})
	w.must(state.ForgetBackups{IDs: []string{"first"}})
	w.backUp("file", state.BackupInFile)
	wantAfterChange()

	w.backUp("last", state.BackupInStore)
	w.must(state.ChangeSettings{Unset: []string{"backup_key"}})
	wantAfterChange()

	w.must(state.NoteLocalSettings{Node: "c1", Settings: state.LocalSettings{Values: setBackupKey.Set}})
	wantAfterChange("owner ann")
}

func TestARestoredClusterAwaitsItsOwnBackup(t *testing.T) {
	w := imageWorld(t)
	w.must(setBackupKey)
	w.must(state.BeginBackup{ID: "restored", Kind: state.BackupInStore})
	saved := w.index
	w.index += 100
	w.store.Recovered(w.index, "recovery")
	w.must(state.AdvanceBackup{ID: "restored", Index: saved, Complete: true})
	w.wantPending(state.CauseAdmins)
}

// The newest backup may be the only one with a revocation.
func TestTheRemovalOfTheNewestBackupIsPending(t *testing.T) {
	w := imageWorld(t)
	w.must(setBackupKey)
	for _, id := range []string{"first", "second", "third"} {
		w.backUp(id, state.BackupInStore)
	}
	w.must(state.ForgetBackups{IDs: []string{"first"}})
	w.wantPending()
	w.must(state.ForgetBackups{IDs: []string{"third"}})
	w.wantPending(state.CauseAdmins)
}
