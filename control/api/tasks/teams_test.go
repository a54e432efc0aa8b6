package tasks_test

import (
	"net/http"
	"testing"

	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestATeamSharesItsTasks(t *testing.T) {
	var audit apitest.Records
	w, key := apitest.KeyWorld(t, func(cfg *apitest.Config) { cfg.Audit = telemetry.NewAudit(&audit) })
	ann, ben := key(access.Key{ID: "ann", Team: "crawlers"}), key(access.Key{ID: "ben", Team: "crawlers"})
	others := map[string][]string{
		"a key whose id is the team's name": key(access.Key{ID: "crawlers"}),
		"a key that is called like it":      key(access.Key{ID: "eve", Name: "crawlers"}),
		"a key of another team":             key(access.Key{ID: "dan", Team: "ann"}),
	}
	once := append([]string{"Idempotency-Key", "once"}, ann...)
	made := w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, once...))
	if made.Owner != "team:crawlers" || made.SubmittedBy != "ann" {
		t.Errorf("got a task of %q, submitted by %q", made.Owner, made.SubmittedBy)
	}
	path := "/v2/tasks/" + made.ID
	if again := w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, append([]string{"Idempotency-Key", "once"}, ben...)...)); again.ID != made.ID || again.SubmittedBy != "ann" {
		t.Errorf("the colleague's request with the same idempotency key got task %s", again.ID)
	}
	for who, header := range others {
		w.Problem(w.Do(http.MethodGet, path, "", header...), http.StatusNotFound, api.CodeNotFound)
		w.Problem(w.Do(http.MethodPost, path+"/cancel", "", header...), http.StatusNotFound, api.CodeNotFound)
		w.Problem(w.Do(http.MethodGet, "/v2/tasks?owner=team:crawlers", "", header...), http.StatusForbidden, api.CodeForbidden)
		if got := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks", "", header...)); len(got.Tasks) != 0 {
			t.Errorf("%s sees %d tasks", who, len(got.Tasks))
		}
	}
	for _, query := range []string{"", "?owner=team:crawlers"} {
		if got := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks"+query, "", ben...)); len(got.Tasks) != 1 {
			t.Errorf("the colleague sees %d tasks", len(got.Tasks))
		}
	}
	if got := w.Task(w.Do(http.MethodPost, path+"/cancel", "", ben...)); got.Reason != "cancelled by the key ben of its team" {
		t.Errorf("got the reason %q", got.Reason)
	}
	did := make(map[any]any)
	for _, m := range audit.All(t, 9) { // 2 tasks, 4 cancellations and 3 refused lists
		if m["team"] == "crawlers" {
			did[m["action"]] = m["who"]
		}
	}
	if did["/v2/tasks"] != "ben" || did["/v2/tasks/:id/cancel"] != "ben" {
		t.Errorf("the audit log names %v", did)
	}
}
