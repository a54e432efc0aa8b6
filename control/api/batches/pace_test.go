package batches_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// submitWith submits a batch of n items whose first line has further members.
func submitWith(w *apitest.World, members string, n int) apitest.Answer {
	return w.Do(http.MethodPost, "/v2/batches", "{"+members+","+apitest.BatchOf(n)[1:])
}

func current(w *apitest.World, b api.Batch) api.Batch {
	w.T.Helper()
	return w.Batch(w.Do(http.MethodGet, "/v2/batches/"+b.ID, ""))
}

func TestABatchHaltsWithTheFailureThatReachesItsLimit(t *testing.T) {
	for _, halt := range []string{`{"failures":2}`, `{"percent":2}`, `{"percent":1.01}`, `{"failures":2,"now":true}`} {
		w := apitest.BatchWorld(t)
		b := w.Batch(submitWith(w, `"halt":`+halt, 100))
		running := w.Agent.Start(w.Item(b, 0).ID)
		endItem(w, b, 1, 1)
		endItem(w, b, 2, 0)
		w.Do(http.MethodPost, "/v2/tasks/"+string(w.Item(b, 3).ID)+"/cancel", "")
		if b = current(w, b); b.Halted || b.Counts.Cancelled != 1 {
			t.Fatalf("%s, after one failure: got %+v", halt, b)
		}
		endItem(w, b, 4, 1)
		if b = current(w, b); !b.Halted || b.Cancelled || b.Counts != (api.BatchCounts{Items: 100, Running: 1, Succeeded: 1, Failed: 2, Cancelled: 96}) {
			t.Fatalf("%s, after two: got %+v", halt, b)
		}
		for _, r := range results(w, b, "?after=4").Results {
			if r.Reason != "its batch halted after 2 of 100 items had failed" {
				t.Fatalf("%s: got %+v", halt, r)
			}
		}
		if stopped := w.Item(b, 0).StopAs != ""; stopped != strings.Contains(halt, "now") {
			t.Errorf("%s: the running item is stopped: %v", halt, stopped)
		}
		if b = w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", "")); !b.Cancelled || w.Item(b, 0).StopAs == "" {
			t.Errorf("%s: a later cancel has no effect", halt)
		}
		w.Agent.Finish(running, apitest.Exited(0))
		if again := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", "")); again.Halted || again.Halt == nil || *again.Halt != *b.Halt {
			t.Errorf("%s: got the retry %+v", halt, again)
		}
	}
}

func TestAHaltedBatchMakesNoFurtherAttempts(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", `{"task":{"image":"busybox:1","retry":{"program":1}},"halt":{"failures":1}}`+strings.Repeat("\n"+`{"args":["a"]}`, 3)))
	running := w.Agent.Start(w.Item(b, 0).ID)
	endItem(w, b, 1, 1)
	w.Agent.Finish(w.Agent.Start(w.Item(b, 2).ID), task.Result{Outcome: task.ImageInvalid})
	w.Agent.Finish(running, apitest.Exited(1))
	if got, want := current(w, b).Counts, (api.BatchCounts{Items: 3, Failed: 2, Cancelled: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestImpossibleRatesAndHaltsAreRefused(t *testing.T) {
	w := apitest.NewWorld(t)
	for members, want := range map[string]string{
		`"rate":-1`:                         "between 0.00001 and 1000000",
		`"rate":1e999`:                      "between 0.00001 and 1000000",
		`"rate":"1/s"`:                      "must be a number",
		`"halt":{"now":true}`:               "either failures or percent",
		`"halt":{"failures":1,"percent":1}`: "either failures or percent",
		`"halt":{"percent":101}`:            "and 100",
		`"halt":{"failures":0}`:             "between 1 and",
	} {
		if a := submitWith(w, members, 1); a.Status/100 != 4 || !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: got %d %s, want %q", members, a.Status, a.Body, want)
		}
	}
}

func TestResultsHaveTheNamesAndCellsOfTheirItemsAlsoInARetry(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchHead+`{"name":"Ann","cells":{"zip":"007"}}`))
	for range 2 {
		endItem(w, b, 0, 1)
		if r := results(w, b, "").Results[0]; r.Name != "Ann" || r.Cells["zip"] != "007" {
			t.Errorf("got %+v", r)
		}
		b = w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", ""))
	}
}

func TestWhoMayUpdateABatch(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(submitWith(w, `"rate":5,"parallel":3`, 10))
	path, operator := "/v2/batches/"+b.ID+"/update", []string{"Authorization", apitest.Basic(apitest.Olga, "o-secret")}
	refused := func(status int, want, body string, header ...string) {
		t.Helper()
		if a := w.Do(http.MethodPost, path, body, header...); a.Status != status || !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: got %d %s, want %q", body, a.Status, a.Body, want)
		}
	}
	for body, want := range map[string]string{
		`{}`: "changes nothing", `{"parallel":0}`: "between 1 and", `{"rate":-1}`: "between 0.00001",
		`{"rate":"0"}`: "must be a number", `{"paused":1}`: "paused", `{"halt":{}}`: "halt",
	} {
		refused(http.StatusBadRequest, want, body)
	}
	refused(http.StatusNotFound, "no such batch", `{"paused":true}`,
		"Authorization", apitest.Basic("bob", "b-secret"))
	refused(http.StatusForbidden, "only its owner", `{"rate":0}`, operator...)
	w.Do(http.MethodPost, path, `{"paused":true}`, operator...)
	b = w.Batch(w.Do(http.MethodPost, path, `{"rate":0}`))
	if !b.Paused || b.State != api.BatchRunning || b.Rate != 0 || b.Parallel != 3 || !results(w, b, "").Paused {
		t.Errorf("got %+v", b)
	}
	if b = w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", "")); !b.Finished() || b.Paused {
		t.Errorf("after a cancel: got %+v", b)
	}
	refused(http.StatusConflict, "starts no more items", `{"paused":false}`)
}
