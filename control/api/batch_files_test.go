package api

import (
	"net/http"
	"strings"
	"testing"

	"ecs/control/inputs"
	"ecs/control/objects"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
)

const batchAwaitingFiles = `{"task":{"image":"busybox:1","command":["echo"],"await_files":true}}` + "\n{}"

// keepingFiles keeps the files that are sent in a store, once the cluster is founded.
func keepingFiles(store *storetest.Memory) func(*Config) {
	return func(c *Config) {
		w := c.Reader.(*world)
		c.Files = inputs.NewKeeper(objects.NewStore(objects.Config{Store: store}, w.Snapshot), w, c.Log)
	}
}

func TestFilesOfABatch(t *testing.T) {
	store := new(storetest.Memory)
	w := batchWorld(t, keepingFiles(store))
	w.apply(state.Found{Cluster: "c"})
	submit := func(header ...string) api.Batch {
		return w.batch(w.do(http.MethodPost, "/v2/batches", batchAwaitingFiles, header...))
	}
	put := func(b api.Batch, tar string, header ...string) answer {
		return w.do(http.MethodPut, "/v2/batches/"+b.ID+"/files", tar, header...)
	}
	b := submit("Idempotency-Key", "k")
	if again := submit("Idempotency-Key", "k"); again.ID != b.ID || b.State != api.BatchUploading || b.WaitingBecause == "" {
		t.Errorf("got %+v and then batch %s, want one that waits", b, again.ID)
	}
	w.problem(put(b, "tar", "Authorization", basic(bob, "b-secret")), http.StatusNotFound, api.CodeNotFound)
	w.problem(put(b, "tar", "Authorization", basic(olga, "o-secret")), http.StatusForbidden, api.CodeForbidden)
	w.problem(put(b, "tar", "Content-Encoding", "gzip"), http.StatusUnsupportedMediaType, api.CodeMediaType)
	w.problem(put(b, ""), http.StatusBadRequest, api.CodeBadRequest)
	w.problem(put(w.batch(w.do(http.MethodPost, "/v2/batches", batchOf(1))), "tar"), http.StatusBadRequest, api.CodeBadRequest)
	for _, tar := range []string{"tar", strings.Repeat("another", 1<<18)} {
		if got := w.batch(put(b, tar)); !got.FilesStored || got.State != api.BatchRunning || len(store.Names()) != 1 {
			t.Errorf("got %+v and the objects %q", got, store.Names())
		}
	}
	w.item(b, 0)

	b = submit()
	w.batch(w.do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", ""))
	w.problem(put(b, "tar"), http.StatusConflict, api.CodeStale)
	w.problem(w.do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", ""), http.StatusConflict, api.CodeNothingToRetry)
}

func TestFilesBeyondTheCeilingAreNotKept(t *testing.T) {
	store := new(storetest.Memory)
	w := batchWorld(t, keepingFiles(store))
	w.apply(state.Found{Cluster: "c"})
	w.apply(state.PutKey{Key: access.Key{ID: alice, Role: access.Run, Hash: "hash", Ceilings: access.Ceilings{Stored: 1 << 20}}})
	path := "/v2/batches/" + w.batch(w.do(http.MethodPost, "/v2/batches", batchAwaitingFiles)).ID
	w.problemSays(w.do(http.MethodPut, path+"/files", strings.Repeat("x", 2<<20)), http.StatusForbidden, api.CodeForbidden, "--max-stored")
	if b := w.batch(w.do(http.MethodGet, path, "")); !b.Finished() || len(store.Names()) > 0 {
		t.Errorf("got %+v and the objects %q", b, store.Names())
	}
	w.submitted(hello)
}
