package batches_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestANameStandsOnlyForItsNewestRun(t *testing.T) {
	w := apitest.BatchWorld(t)
	run := func(items int) api.Batch {
		return w.Batch(w.Do(http.MethodPost, "/v2/batches", `{"name":"prices",`+apitest.BatchOf(items)[1:]))
	}
	newest := func() api.Batch { return w.Batch(w.Do(http.MethodGet, "/v2/batches/prices", "")) }
	w.Problem(w.Do(http.MethodGet, "/v2/batches/prices", ""), http.StatusNotFound, api.CodeNotFound)
	monday := run(1)
	endItem(w, monday, 0, 1)
	retry := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+monday.ID+"/retry", ""))
	w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1)))
	if got := newest(); got.ID != monday.ID || !slices.Equal(got.Retries, []string{retry.ID}) || retry.Name != "prices" {
		t.Errorf("got %+v, want Monday's batch with its retry", got)
	}

	endItem(w, retry, 0, 1)
	tuesday := run(0)
	w.Batch(w.Do(http.MethodPost, "/v2/batches/"+monday.ID+"/retry", ""))
	if got := newest(); got.ID != tuesday.ID || !got.Finished() || got.FinishedAt.IsZero() || len(results(w, got, "?retries=true&wait=1m").Results) > 0 {
		t.Errorf("got %+v, want Tuesday's empty run", got)
	}
	if list := apitest.DecodeAs[api.BatchList](t, w.Do(http.MethodGet, "/v2/batches?name=prices", "")); len(list.Batches) != 4 {
		t.Errorf("got %d batches of that name, want two runs and two retries", len(list.Batches))
	}

	w.Do(http.MethodDelete, "/v2/batches/"+tuesday.ID, "")
	if p := w.Problem(w.Do(http.MethodGet, "/v2/batches/prices", ""), http.StatusNotFound, api.CodeNotFound); !strings.Contains(p.Detail, "was deleted") {
		t.Errorf("after the newest run was deleted: got %q", p.Detail)
	}
	w.Problem(w.Do(http.MethodPost, "/v2/batches", `{"name":"01m",`+apitest.BatchOf(1)[1:]), http.StatusBadRequest, api.CodeInvalidTask)
}

func TestARetryKeepsRowsAndLines(t *testing.T) {
	w := apitest.BatchWorld(t)
	head := `{"columns":["sku","","sku"],` + apitest.BatchHead[1:]
	first := w.Batch(w.Do(http.MethodPost, "/v2/batches", head+`{"args":["a"],"line":7,"row":["1","","x"]}`))
	endItem(w, first, 0, 1)
	retry := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+first.ID+"/retry", ""))
	endItem(w, retry, 0, 0)
	if r := results(w, retry, "").Results[0]; r.Line != 7 || !slices.Equal(r.Row, []string{"1", "", "x"}) || !slices.Equal(retry.Columns, []string{"sku", "", "sku"}) {
		t.Errorf("got %+v with the columns %q", r, retry.Columns)
	}
	w.Problem(w.Do(http.MethodPost, "/v2/batches", head+`{"row":["1","2","3","4"]}`), http.StatusBadRequest, api.CodeInvalidTask)
}
