package state_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// backUp records a complete backup, and returns the state in it.
func (w *world) backUp(id string, kind state.BackupKind) *state.Snapshot {
	w.must(state.BeginBackup{ID: id, Kind: kind, Key: "key"})
	sn := w.sn()
	w.must(state.AdvanceBackup{ID: id, Index: sn.Index(), Complete: true, Bytes: 9})
	return sn
}

// addBackups replaces images while backups come and go, and checks that exactly the layers of the kept backups are held.
func addBackups(w *world, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 82))
	kept, inStore := map[string]*state.Snapshot{}, map[string]*state.Blob{}
	apply := func(commands ...state.Command) {
		w.all(commands...)
		for b := range w.sn().Images().BlobsOf("keeper") {
			inStore[b.ID] = b
		}
		for _, id := range w.sn().Forgotten() {
			delete(inStore, string(id))
		}
	}
	push := func() {
		apply(pushOf(w, "keeper", fmt.Sprint("ecs.internal/kept:", r.IntN(2)), []string{"a", "ab", "ac", "de", "f"}[r.IntN(5)])...)
	}
	for range 60 {
		switch id := fmt.Sprint("backup-", r.IntN(4)); {
		case r.IntN(2) == 0:
			push()
		case kept[id] != nil:
			delete(kept, id)
			apply(state.ForgetBackups{IDs: []string{id}, Failure: "it has failed"})
		default:
			begin := state.BeginBackup{ID: id, Kind: state.BackupKind(1 + r.IntN(2))}
			apply(begin, begin)
			push()
			kept[id] = w.sn()
			push()
			end := state.AdvanceBackup{ID: id, Index: kept[id].Index(), Complete: true}
			apply(end, end)
		}
		needed, live, held := map[string]bool{}, int64(0), int64(0)
		for b := range w.sn().Images().BlobsOf("keeper") {
			needed[b.ID], live = true, live+b.Bytes
		}
		for id, sn := range kept {
			for b := range sn.Images().BlobsOf("keeper") {
				if inStore[b.ID] == nil || !needed[b.ID] && !w.sn().Held(task.ID(b.ID)) {
					w.t.Fatalf("seed %d: %s has lost the blob %+v", seed, id, b)
				}
				if !needed[b.ID] {
					needed[b.ID], held = true, held+b.Bytes
				}
			}
		}
		if len(inStore) != len(needed) || w.sn().StoredBy("keeper") != live || w.sn().Backups().HeldBytes != held {
			w.t.Fatalf("seed %d: %d blobs stay, %d bytes are charged and %d held; want %d, %d and %d", seed,
				len(inStore), w.sn().StoredBy("keeper"), w.sn().Backups().HeldBytes, len(needed), live, held)
		}
	}
}

func TestExactlyTheLayersOfKeptBackupsAreHeld(t *testing.T) {
	for seed := range uint64(20) {
		w := imageWorld(t)
		addBackups(w, seed)
		restored := state.NewStore(state.Limits{})
		if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
			t.Fatal(err)
		}
		if same(t, w.sn(), restored.Snapshot()); restored.Snapshot().Backups().HeldBytes != w.sn().Backups().HeldBytes {
			t.Fatalf("seed %d: the held bytes differ after a restore", seed)
		}
	}
}

func TestOnlyTheNewestBackupInTheStoreHoldsResults(t *testing.T) {
	w := imageWorld(t)
	w.register("n1")
	run := func(id task.ID) {
		w.must(state.Finish{AttemptID: w.live(id, "n1"), Result: task.Result{Outcome: task.Exited, Stdout: task.Stream{Kept: 1, Stored: "stdout-a"}}})
	}
	run("saved")
	w.backUp("first", state.BackupInStore)
	run("later")
	w.backUp("file", state.BackupInFile)
	w.must(state.Forget{Tasks: []task.ID{"saved", "later"}})
	if !w.sn().Held("saved") || !slices.Equal(w.sn().Forgotten(), []task.ID{"later"}) {
		t.Fatalf("got %q to delete, want only the result that is newer than the backup", w.sn().Forgotten())
	}
	w.all(state.BeginBackup{ID: "fails", Kind: state.BackupInStore}, state.ForgetBackups{IDs: []string{"file"}})
	if !w.sn().Held("saved") {
		t.Fatal("a backup that is not complete has replaced the last one")
	}
	if w.backUp("second", state.BackupInStore); !slices.Equal(w.sn().Forgotten(), []task.ID{"saved"}) {
		t.Errorf("got %q to delete after the next backup", w.sn().Forgotten())
	}
}

func TestBackupsReleaseResultsButNoLayers(t *testing.T) {
	w := imageWorld(t)
	w.register("n1")
	for _, id := range []task.ID{"first", "second", "third"} {
		result := task.Result{Outcome: task.Exited, Stdout: task.Stream{Kept: 1, Stored: "stdout-a"}}
		w.must(state.Finish{AttemptID: w.live(id, "n1"), Result: result})
	}
	w.all(pushOf(w, "ann", "ecs.internal/app:1", "a")...)
	w.backUp("complete", state.BackupInStore)
	w.must(state.BeginBackup{ID: "stalled", Kind: state.BackupInStore})
	w.must(state.RemoveImage{Owner: "ann", Name: "ecs.internal/app:1"})
	w.must(state.Forget{Tasks: []task.ID{"first"}})
	w.must(state.ForgetBackups{ReleaseResults: true})
	if got := w.sn().Forgotten(); !slices.Equal(got, []task.ID{"first"}) || w.sn().Backups().HeldBytes == 0 {
		t.Fatalf("got %q to delete, want the result and no layer", got)
	}
	restored := state.NewStore(state.Limits{})
	if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
		t.Fatal(err)
	}
	if got := restored.Snapshot().Backups(); !got.All[0].ResultsReleased || got.HeldResults != 0 {
		t.Errorf("got %+v from a snapshot", got)
	}
	w.must(state.Forget{Tasks: []task.ID{"second"}})
	if w.sn().HeldResultsOf("second") {
		t.Error("a result that is deleted after the release is held")
	}
	w.backUp("next", state.BackupInStore)
	w.must(state.Forget{Tasks: []task.ID{"third"}})
	if !w.sn().HeldResultsOf("third") || w.sn().Backups().HeldResults != 1 {
		t.Error("the next backup does not hold its results")
	}
}

func TestRecordsOfBackupsToFilesAreLimited(t *testing.T) {
	w := imageWorld(t)
	w.backUp("stored", state.BackupInStore)
	for i := range state.MaxFileBackups + 1 {
		w.backUp(fmt.Sprint(i), state.BackupInFile)
	}
	if all := w.sn().Backups(); !all.Has("stored") || all.Has("0") || !all.Has("1") {
		t.Error("want only the oldest backup to a file removed")
	}
	wantCode(t, w.do(state.AdvanceBackup{ID: "0", Complete: true}).Err, task.CodeStale)
}

func TestARestoreLeavesAnUploadToNewerBackups(t *testing.T) {
	w := imageWorld(t)
	w.must(state.BeginBlob{ID: "image-a", Owner: "ann"})
	if sn := w.store.Recovered(1000, "r"); sn.Images().BlobByID("image-a") != nil || len(sn.Forgotten()) > 0 {
		t.Error("the restored cluster would delete an upload that may have been completed")
	}
}
