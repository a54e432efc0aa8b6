package released

import (
	"bytes"
	"path/filepath"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/task"
	"ecs/ops/backup"
)

// storeURL returns the URL of the object store of the killed cluster in dir.
func storeURL(dir string) string { return "file://" + filepath.Join(dir, "objects") }

// This test only reads the backup. The function checkStoredBackup starts a control node from it.
func TestTheBackupInTheStoreOpensWhole(t *testing.T) {
	eachSince(t, state.LogVersionBackups, func(t *testing.T, r release) {
		url := storeURL(r.unpack(t))
		found, err := backup.Source{Place: url}.Read(t.Context(), string(r.read(t, backupKey)))
		must(t, "find and decrypt the backup", err)
		saved, err := backup.Parse(found.Files)
		must(t, "parse the backup", err)
		if last, _ := r.restore(t).Snapshot().Backups().Newest(state.BackupInStore); last.ID != found.Name {
			t.Errorf("got the backup %s, but the cluster has recorded %+v", found.Name, last)
		}
		want := r.task(t, savedSandbox)
		if got := saved.State.Task(task.ID(want.ID)); got == nil || got.Saved == nil || !got.Saved.At.Equal(want.SavedAt) {
			t.Errorf("got the sandbox %+v, want it with its save of %v", got, want.SavedAt)
		}
		if saved.State.Schedules().Find(want.Owner, recordedSchedule) == nil || saved.State.Secrets().Find(want.Owner, "STORED") == nil {
			t.Error("the backup lacks the schedule or the secret")
		}
		store, _, err := backup.OpenStore(url, "")
		must(t, "open the store", err)
		layers, err := saved.CheckLayers(t.Context(), store, true)
		if err != nil || layers.Images == 0 || layers.Paused != 1 || len(layers.Broken) > 0 {
			t.Errorf("got the layers %+v, want whole images and one paused sandbox: %v", layers, err)
		}
		got, err := saved.CheckResults(t.Context(), store, 1<<30)
		if err != nil || got.Missing+got.Unread+len(got.Damaged) > 0 || got.All == 0 {
			t.Errorf("got the results %+v, want all of them: %v", got, err)
		}
	})
}

func TestTheBackupInTheStoreIsASourceOfRevocations(t *testing.T) {
	eachSince(t, state.LogVersionBackups, func(t *testing.T, r release) {
		dir, private := r.unpack(t), string(r.read(t, backupKey))
		found, err := backup.Source{Place: storeURL(dir)}.Read(t.Context(), private)
		must(t, "find and decrypt the backup", err)
		newest, err := backup.Parse(found.Files)
		must(t, "parse the backup", err)
		var empty bytes.Buffer
		first := state.NewStore(state.Limits{}).Copied(newest.State.Cluster(), time.Now())
		must(t, "write a state from the beginning of the cluster", first.Archive(&empty, 1))
		saved, err := backup.ReadSnapshot(&empty)
		must(t, "read that state", err)
		must(t, "use the seal key", saved.UseSealKey(backupfile.Get(found.Files, backupfile.Config+"/seal.key")))
		store, _, err := backup.OpenStore(storeURL(dir), "")
		must(t, "open the store", err)
		must(t, "merge", saved.KeepRevocations(t.Context(), store, private))
		for k := range newest.State.Keys() {
			if got := saved.Restored().Key(k.ID); k.Counts() != (got == nil) {
				t.Errorf("got %+v for %+v, want only the revoked keys", got, k)
			}
		}
		if got := saved.Changes; len(got.Lost) == 0 || len(got.Warnings) > 0 {
			t.Errorf("got %+v, want the secret and the schedule as lost", got)
		}
	})
}
