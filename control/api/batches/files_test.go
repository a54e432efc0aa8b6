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

func TestFilesOfItems(t *testing.T) {
	without := apitest.NewWorld(t)
	refused := without.Problem(without.Do(http.MethodPost, "/v2/batches", apitest.BatchWithItemFiles(1)), http.StatusBadRequest, api.CodeInvalidTask)
	if len(refused.Errors) != 1 || !strings.Contains(refused.Errors[0].Detail, "object_store") {
		t.Errorf("without a store: got %+v, want the remedy", refused.Errors)
	}

	store := new(storetest.Memory)
	w := apitest.BatchWorld(t, apitest.KeepingFiles(store))
	w.Apply(state.Found{Cluster: "c"})
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchWithItemFiles(4)))
	if !b.ItemFiles || b.State != api.BatchUploading || !strings.Contains(b.WaitingBecause, "files") {
		t.Errorf("got %+v, want a batch that waits for files", b)
	}
	path := "/v2/batches/" + b.ID
	put := func(query, body string) apitest.Answer {
		return w.Do(http.MethodPut, path+"/item-files"+query, body, "Content-Type", apitest.FormType)
	}
	for text, answer := range map[string]apitest.Answer{
		"is missing":            put("", apitest.Form("a")),
		"has no part":           put("?first=0", apitest.Form()),
		"unexpected EOF":        put("?first=0", strings.TrimSuffix(apitest.Form(strings.Repeat("a", 9<<20)), "\r\n--next--\r\n")),
		"too long":              put("?first=0", "--next\r\nA: "+strings.Repeat("a", 1<<16)),
		"continue with first=0": w.SendItemFiles(b, 1, "b"),
		"a tar for item 4":      w.SendItemFiles(b, 0, "a", "b", "c", "d", "e"),
		"with item_files":       w.SendItemFiles(w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1))), 0, "a"),
	} {
		w.ProblemSays(answer, http.StatusBadRequest, api.CodeBadRequest, text)
	}
	w.Problem(w.Do(http.MethodPut, path+"/item-files?first=0", "tar"), http.StatusUnsupportedMediaType, api.CodeMediaType)
	for _, step := range []struct{ first, stored, objects int }{{0, 2, 1}, {0, 2, 1}, {1, 3, 2}} {
		if got := w.Batch(w.SendItemFiles(b, step.first, strings.Repeat("a", 1<<16), "")); got.ItemFilesStored != step.stored || len(store.Names()) != step.objects {
			t.Errorf("%+v: got the files of %d items in the objects %q", step, got.ItemFilesStored, store.Names())
		}
	}
	w.Item(b, 2)
	w.Batch(w.Do(http.MethodPost, path+"/cancel", ""))
	w.Problem(w.SendItemFiles(b, 3, "d"), http.StatusConflict, api.CodeStale)
	w.ProblemSays(w.Do(http.MethodPost, path+"/retry", ""), http.StatusConflict, api.CodeNothingToRetry, "first 3 of its 4 items")
}

func TestFilesOfItemsCountForTheCeiling(t *testing.T) {
	store := new(storetest.Memory)
	w := apitest.NewWorld(t, apitest.KeepingFiles(store))
	w.Apply(state.Found{Cluster: "c"})
	w.Apply(state.PutKey{Key: access.Key{ID: apitest.Alice, Role: access.Run, Hash: "hash", Ceilings: access.Ceilings{Stored: 1 << 20}}})
	b, tar := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchWithItemFiles(2))), strings.Repeat("x", 600<<10)
	w.Batch(w.SendItemFiles(b, 0, tar))
	w.ProblemSays(w.SendItemFiles(b, 1, tar), http.StatusForbidden, api.CodeForbidden, "--max-stored")
	if b = w.Batch(w.Do(http.MethodGet, "/v2/batches/"+b.ID, "")); !b.Finished() || len(store.Names()) != 1 {
		t.Errorf("got %+v and the objects %q", b, store.Names())
	}
}
