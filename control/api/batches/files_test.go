package batches_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestFilesOfABatch(t *testing.T) {
	store := new(storetest.Memory)
	w := apitest.BatchWorld(t, apitest.KeepingFiles(store))
	w.Apply(state.Found{Cluster: "c"})
	submit := func(header ...string) api.Batch {
		return w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchAwaitingFiles, header...))
	}
	put := func(b api.Batch, tar string, header ...string) apitest.Answer {
		return w.Do(http.MethodPut, "/v2/batches/"+b.ID+"/files", tar, header...)
	}
	b := submit("Idempotency-Key", "k")
	if again := submit("Idempotency-Key", "k"); again.ID != b.ID || b.State != api.BatchUploading || b.WaitingBecause == "" {
		t.Errorf("got %+v and then batch %s, want one that waits", b, again.ID)
	}
	w.Problem(put(b, "tar", "Authorization", apitest.Basic(apitest.Bob, "b-secret")), http.StatusNotFound, api.CodeNotFound)
	w.Problem(put(b, "tar", "Authorization", apitest.Basic(apitest.Olga, "o-secret")), http.StatusForbidden, api.CodeForbidden)
	w.Problem(put(b, "tar", "Content-Encoding", "gzip"), http.StatusUnsupportedMediaType, api.CodeMediaType)
	w.Problem(put(b, ""), http.StatusBadRequest, api.CodeBadRequest)
	w.Problem(put(w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1))), "tar"), http.StatusBadRequest, api.CodeBadRequest)
	for _, tar := range []string{"tar", strings.Repeat("another", 1<<18)} {
		if got := w.Batch(put(b, tar)); !got.FilesStored || got.State != api.BatchRunning || len(store.Names()) != 1 {
			t.Errorf("got %+v and the objects %q", got, store.Names())
		}
	}
	w.Item(b, 0)

	b = submit()
	w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", ""))
	w.Problem(put(b, "tar"), http.StatusConflict, api.CodeStale)
	w.Problem(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", ""), http.StatusConflict, api.CodeNothingToRetry)
}

func TestFilesBeyondTheCeilingAreNotKept(t *testing.T) {
	store := new(storetest.Memory)
	w := apitest.BatchWorld(t, apitest.KeepingFiles(store))
	w.Apply(state.Found{Cluster: "c"})
	w.Apply(state.PutKey{Key: access.Key{ID: apitest.Alice, Role: access.Run, Hash: "hash", Ceilings: access.Ceilings{Stored: 1 << 20}}})
	path := "/v2/batches/" + w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchAwaitingFiles)).ID
	w.ProblemSays(w.Do(http.MethodPut, path+"/files", strings.Repeat("x", 2<<20)), http.StatusForbidden, api.CodeForbidden, "--max-stored")
	if b := w.Batch(w.Do(http.MethodGet, path, "")); !b.Finished() || len(store.Names()) > 0 {
		t.Errorf("got %+v and the objects %q", b, store.Names())
	}
	w.Submitted(apitest.Hello)
}
