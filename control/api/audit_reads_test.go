package api_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

var asOperator = []string{"Authorization", apitest.Basic(apitest.Olga, "o-secret")}

// readsIn returns the records of reads. They are written before the response, so there is nothing to wait for.
func readsIn(t *testing.T, kept *apitest.Records) []map[string]any {
	t.Helper()
	return slices.DeleteFunc(kept.All(t, 0), func(record map[string]any) bool { return record["msg"] != "read" })
}

func TestAReadOfAnotherOwnersWorkIsAuditedOnce(t *testing.T) {
	w, kept := auditedWorld(t, false)
	ran := w.Ran("hello")
	other := w.Ran("hello again")
	left := w.Left("archive", apitest.Exited(0))
	failed := w.Submitted(apitest.Hello)
	w.Finish(w.Start(failed), apitest.Exited(1))
	w.Do(http.MethodPut, "/v2/schedules/prices", `{"cron":"0 3 * * *","task":{"image":"busybox:1"}}`)
	batch := w.Batch(w.Do(http.MethodPost, "/v2/schedules/prices/start", "")).ID
	const line = `{"time":"2027-01-05T09:00:00Z","level":"INFO","cid":"abc","msg":"started"`
	w.FoundLogs.Lines = []json.RawMessage{[]byte(line + `}`), []byte(line + `,"task":"` + ran + `"}`)}

	for _, c := range []struct{ path, field, value string }{
		{"/v2/tasks/" + ran, "task", ran},
		{"/v2/tasks/" + ran + "/output", "task", ran},
		{"/v2/tasks/" + other + "/output", "task", other},
		{"/v2/tasks/" + ran + "/events", "task", ran},
		{"/v2/tasks/" + ran + "/network", "task", ran},
		{"/v2/tasks/" + left + "/outputs", "task", left},
		{"/v2/batches/" + batch, "batch", batch},
		{"/v2/batches/" + batch + "/results", "batch", batch},
		{"/v2/schedules/prices?owner=" + apitest.Alice, "schedule", "prices"},
		{"/v2/overview?owner=" + apitest.Alice, "task", string(failed)},
		{"/v2/logs?cid=abc", "task", ran},
	} {
		before := len(readsIn(t, kept))
		w.Do(http.MethodGet, c.path, "") // as the owner
		w.Do(http.MethodGet, c.path, "", "Authorization", apitest.Basic(apitest.Bob, "b-secret"))
		for range 3 {
			if got := w.Do(http.MethodGet, c.path, "", asOperator...); got.Status != http.StatusOK {
				t.Fatalf("%s: got %d %s", c.path, got.Status, got.Body)
			}
		}
		added := readsIn(t, kept)[before:]
		if len(added) != 1 || added[0]["who"] != apitest.Olga || added[0]["owner"] != apitest.Alice || added[0][c.field] != c.value {
			t.Errorf("%s: got %v, want one record with the operator, the owner and the %s", c.path, added, c.field)
		}
	}
}

func TestARefusedEntryIsNoRead(t *testing.T) {
	w, kept := auditedWorld(t, false)
	id := w.Ran("hello")
	if got := w.Do(http.MethodGet, "/v2/tasks/"+id+"/exec", "", asOperator...); got.Status != http.StatusNotFound {
		t.Fatalf("got %d %s", got.Status, got.Body)
	}
	if got := readsIn(t, kept); len(got) > 0 {
		t.Errorf("got %v, want no record of a read", got)
	}
}

func TestAFollowIsAuditedWhenItBegins(t *testing.T) {
	w, kept := auditedWorld(t, false)
	id := w.Submitted(apitest.Hello)
	w.Start(id)
	server := httptest.NewServer(w.Handler)
	defer server.Close()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/v2/tasks/"+string(id)+"/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set(asOperator[0], asOperator[1])
	stream, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	if got := readsIn(t, kept); len(got) != 1 || got[0]["task"] != string(id) {
		t.Errorf("got %v, want a record while the stream is open", got)
	}
}

func TestALivePageOfTheDashboardIsAuditedOnce(t *testing.T) {
	w, kept := auditedWorld(t, false)
	operator := w.SignedIn(apitest.Olga)
	for _, id := range []task.ID{w.RanBy(), w.RanBy()} {
		before := len(readsIn(t, kept))
		w.Shows(operator.Get("/ui/tasks/"+string(id)), http.StatusOK, "hello")
		first := readsIn(t, kept)[before:]
		if len(first) == 0 || first[0]["who"] != apitest.Olga || first[0]["owner"] != apitest.Alice || first[0]["task"] != string(id) {
			t.Fatalf("got %v, want a record with the operator, the owner and the task", first)
		}
		operator.Get("/ui/tasks/" + string(id))
		if again := readsIn(t, kept)[before+len(first):]; len(again) > 0 {
			t.Errorf("got %v, want no record of the page's update", again)
		}
	}
}
