package tasks_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestTheDefaultsOfAnIdleTaskFitTheCeiling(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	for _, c := range []struct {
		id                  string
		ceiling, run, total time.Duration
	}{
		{"free", 0, task.MaxTimeout, time.Hour},
		{"long", 3 * time.Hour, 3 * time.Hour, time.Hour},
		{"short", 10 * time.Minute, 10 * time.Minute, 10 * time.Minute},
	} {
		header := key(access.Key{ID: c.id, Ceilings: access.Ceilings{Run: c.ceiling}})
		got := w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.IdleTask, header...))
		if s := got.Spec; !s.Exec || !s.Idle || s.Delivery != string(task.AtMostOnce) || *s.Timeouts.Grace != 0 ||
			s.Timeouts.Run != api.Duration(c.run) || s.Timeouts.Total != api.Duration(c.total) || !got.Deadline.Equal(got.SubmittedAt.Add(c.total)) {
			t.Errorf("%s: got %+v with the deadline %v", c.id, s, got.Deadline)
		}
		if c.ceiling > 0 {
			w.Problem(w.Do(http.MethodPost, "/v2/tasks", `{"image":"busybox:1","idle":true,"timeouts":{"total":"4h"}}`, header...), http.StatusForbidden, api.CodeForbidden)
			w.Problem(w.Do(http.MethodPost, "/v2/tasks/"+got.ID+"/deadline", `{"in":"4h"}`, header...), http.StatusForbidden, api.CodeForbidden)
		}
	}
	small := key(access.Key{ID: "small", Ceilings: access.Ceilings{Memory: task.MinExecMemory - 1}})
	w.Problem(w.Do(http.MethodPost, "/v2/tasks", apitest.IdleTask, small...), http.StatusForbidden, api.CodeForbidden)
}

func TestOnlyItsKeyOrTeamMovesTheDeadlineOfATask(t *testing.T) {
	var audit apitest.Records
	w, key := apitest.KeyWorld(t, func(cfg *apitest.Config) { cfg.Audit = telemetry.NewAudit(&audit) })
	ann, ben := key(access.Key{ID: "ann", Team: "crawlers"}), key(access.Key{ID: "ben", Team: "crawlers"})
	id := w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.IdleTask, ann...)).ID
	path := "/v2/tasks/" + id + "/deadline"
	for _, other := range []access.Key{{ID: "eve"}, {ID: "boss", Role: access.Admin}} {
		w.Problem(w.Do(http.MethodPost, path, `{"in":"5h"}`, key(other)...), http.StatusNotFound, api.CodeNotFound)
	}
	earliest := time.Now().Add(5 * time.Hour)
	if got := w.Task(w.Do(http.MethodPost, path, `{"in":"5h"}`, ben...)).Deadline; got.Before(earliest) || got.After(time.Now().Add(5*time.Hour)) {
		t.Errorf("got the deadline %v, want about %v", got, earliest)
	}
	apitest.Eventually(t, "the audit record", func() bool {
		return slices.ContainsFunc(audit.All(t, 1), func(r map[string]any) bool {
			return r["who"] == "ben" && r["action"] == "/v2/tasks/:id/deadline" && r["task"] == id && r["in"] != nil
		})
	})
}

func TestARefusedDeadlineIsExplained(t *testing.T) {
	w := apitest.NewWorld(t)
	path := "/v2/tasks/" + string(w.Submitted(`{"image":"busybox:1"}`))
	for body, want := range map[string]string{`{}`: "/in", `{"in":600}`: "/in", `{"in":"0s"}`: "/in", `{"in":"1m","at":1}`: "/at", `{"in":"6m"}`: "longer timeouts.run"} {
		a := w.Do(http.MethodPost, path+"/deadline", body)
		if w.Problem(a, http.StatusBadRequest, api.CodeInvalidTask); !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: got %s, want %q in it", body, a.Body, want)
		}
	}
	w.Do(http.MethodPost, path+"/cancel", "")
	w.Problem(w.Do(http.MethodPost, path+"/deadline", `{"in":"1m"}`), http.StatusConflict, api.CodeNotRunning)
}
