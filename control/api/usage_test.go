package api

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"net/http"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// ranBy runs a task that prints five bytes.
func (w *world) ranBy(header ...string) task.ID {
	id := task.ID(w.task(w.do(http.MethodPost, "/v2/tasks", hello, header...)).ID)
	w.apply(state.Finish{AttemptID: w.start(id), Result: task.Result{Outcome: task.Exited, HasExit: true, Stdout: task.Stream{Head: []byte("hello"), Bytes: 5, Kept: 5}}})
	return id
}

func TestUsageIsShownToItsOwnerAndToOperators(t *testing.T) {
	w, key := keyWorld(t)
	ann, ben, operator := key(access.Key{ID: "ann", Team: "ci"}), key(access.Key{ID: "ben"}), key(access.Key{ID: "op", Role: access.Operate})
	w.problem(w.do(http.MethodGet, "/v2/usage", "", ann...), http.StatusConflict, api.CodeUpgrade)
	w.apply(state.UseLogVersion{LogVersion: state.LogVersionUsage})
	w.ranBy(ann...)
	w.ranBy(ben...)
	own := decodeAs[api.UsageReport](t, w.do(http.MethodGet, "/v2/usage", "", ann...)).Owners
	if len(own) != 1 || own[0].Owner != "team:ci" || own[0].Total.Tasks != 1 || own[0].StoredBytes != 5 || len(own[0].Days) == 0 {
		t.Errorf("got %+v", own)
	}
	if all := decodeAs[api.UsageReport](t, w.do(http.MethodGet, "/v2/usage?totals=true", "", operator...)).Owners; len(all) != 2 || all[0].Days != nil {
		t.Errorf("the operator got %+v", all)
	}
	for _, owner := range []string{"*", "team:ci", "ann"} {
		w.problem(w.do(http.MethodGet, "/v2/usage?owner="+owner, "", ben...), http.StatusForbidden, api.CodeForbidden)
	}
	for query, want := range map[string]string{"owner=ann": "ask for team:ci", "owner=ci": "team:NAME", "days=91": "1 to 90", "format=xls": "json or csv"} {
		w.problemSays(w.do(http.MethodGet, "/v2/usage?"+query, "", operator...), http.StatusBadRequest, api.CodeBadRequest, want)
	}
}

// A team can't have such a name, but a key can, and so can a user in an htpasswd file.
func TestNamesStayTextInTheCSV(t *testing.T) {
	w, key := keyWorld(t)
	w.apply(state.UseLogVersion{LogVersion: state.LogVersionUsage})
	for name, want := range map[string]string{"=1+1": "'=1+1", " @SUM(A1)": "' @SUM(A1)", "-2": "'-2", `a;+1,"b"`: `a;'+1,"b"`, "a-b": "a-b"} {
		rows, err := csv.NewReader(bytes.NewReader(w.do(http.MethodGet, "/v2/usage?format=csv", "", key(access.Key{ID: name, Name: name})...).body)).ReadAll()
		if err != nil || len(rows) != 2 || rows[1][1] != want || rows[1][2] != want {
			t.Errorf("got %q, %v, want %q", rows, err, want)
		}
	}
}

func TestThePageOfUsage(t *testing.T) {
	w := newWorld(t, withPages)
	w.apply(state.UseLogVersion{LogVersion: state.LogVersionUsage})
	w.apply(state.PutKey{Key: access.Key{ID: alice, Name: "<b>crawler", Role: access.Run, Hash: "hash"}})
	w.ranBy()
	w.shows(w.signedIn(olga).get("/ui/usage"), http.StatusOK, "usage?owner=alice", "&lt;b&gt;crawler", "5 B")
	w.shows(w.signedIn(alice).get("/ui/usage"), http.StatusOK, "Usage of &lt;b&gt;crawler", "Total")
	w.shows(w.signedIn(bob).get("/ui/usage.csv?owner=alice"), http.StatusForbidden)
	if a := w.signedIn(olga).get("/ui/usage.csv?owner=&days="); !bytes.Contains(a.body, []byte(",alice,<b>crawler,1,1,")) {
		t.Errorf("got %s", a.body)
	}
}

func TestOnlyOwnFinishedTasksAreDeleted(t *testing.T) {
	w := newWorld(t, func(c *Config) {
		c.Discard = func(context.Context, *task.Task) error { return errors.New("unreachable") }
	})
	w.problem(w.do(http.MethodDelete, "/v2/tasks/"+string(w.submitted(hello)), ""), http.StatusConflict, api.CodeNotFinished)
	path := "/v2/tasks/" + string(w.ranBy())
	w.problem(w.do(http.MethodDelete, path, "", "Authorization", basic(bob, "b-secret")), http.StatusNotFound, api.CodeNotFound)
	if got := decodeAs[api.RemovedTask](t, w.do(http.MethodDelete, path, "")); got.FreedBytes != 5 || !got.LeftOnAgent {
		t.Errorf("got %+v", got)
	}
	w.problem(w.do(http.MethodGet, path, ""), http.StatusNotFound, api.CodeNotFound)
}

func TestANodeThatHasJustStartedAcceptsNothingByOldSettings(t *testing.T) {
	var policy *Policy
	w := newWorld(t, func(c *Config) { policy, c.CaughtUp = c.Policy(), func() bool { return false } })
	w.catchUp = func() { policy.Registries.Allowed = []string{"a.example"} }
	w.problem(w.do(http.MethodPost, "/v2/tasks", hello), http.StatusForbidden, api.CodeForbidden)
}
