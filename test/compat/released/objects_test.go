package released

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"path/filepath"
	"testing"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/connect"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Every result that the release has put into its object store must be found there, without an agent.
func TestObjectsOpenWhole(t *testing.T) {
	eachWith(t, "objects", func(t *testing.T, r release) {
		dir := r.unpack(t)
		sn, _, err := replica.Replay(filepath.Join(dir, "c1", "data", "raft"), 0)
		if err != nil {
			t.Fatal(err)
		}
		store := openStore(t, sn, dir, nil)
		var longest int64
		for _, want := range readJSON[[]api.Task](t, r, "tasks.json") {
			if want.Stored == nil || !*want.Stored {
				continue
			}
			folder, _ := store.Folder(task.ID(want.ID))
			check := func(name string, size int64, sum string) {
				if name != "" {
					checkContent(t, name+" of "+want.IdempotencyKey, folder.Reader(t.Context(), name, size, 0, size), sum)
					longest = max(longest, size)
				}
			}
			result := sn.Task(task.ID(want.ID)).Result
			check(result.Stdout.Stored, result.Stdout.Kept, want.Stdout.SHA256)
			check(result.Stderr.Stored, result.Stderr.Kept, want.Stderr.SHA256)
			if want.Outputs != nil {
				check(result.Outputs.Stored, result.Outputs.Bytes, want.Outputs.SHA256)
			}
		}
		if longest <= objectstore.PartBytes {
			t.Errorf("the longest stored stream has %d bytes, want one that takes several objects", longest)
		}
	})
}

// openStore opens the object store of the killed cluster in dir. Only the moved results of batches need box.
func openStore(t *testing.T, sn *state.Snapshot, dir string, box *seal.Box) *objects.Store {
	t.Helper()
	directory, err := connect.Open(storeURL(dir), "")
	if err != nil {
		t.Fatal(err)
	}
	return objects.NewStore(objects.Config{Store: directory, Seal: box}, still{sn}.Snapshot)
}

// checkContent reads and closes r, and compares its SHA-256.
func checkContent(t *testing.T, what string, r io.ReadCloser, sum string) {
	t.Helper()
	defer r.Close()
	h := sha256.New()
	if _, err := io.Copy(h, r); err != nil || hex.EncodeToString(h.Sum(nil)) != sum {
		t.Errorf("%s: got SHA-256 %x, want %s: %v", what, h.Sum(nil), sum, err)
	}
}
