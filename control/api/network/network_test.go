package network_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const (
	listed  = `{"image":"busybox:1","allow_hosts":["a.example"]}`
	closing = `{"allow_hosts":[]}`
)

func wantNetwork(t *testing.T, a apitest.Answer, network, hosts string) {
	t.Helper()
	want := `{"network":"` + network + `","allow_hosts":[` + hosts + `],"refused_hosts":[]}`
	if got := strings.TrimSpace(string(a.Body)); a.Status != http.StatusOK || got != want {
		t.Errorf("got %d %s, want %s", a.Status, got, want)
	}
}

func TestOnlyItsKeyOrTeamChangesTheListOfATask(t *testing.T) {
	var audit apitest.Records
	w, key := apitest.KeyWorld(t, func(cfg *apitest.Config) { cfg.Audit = telemetry.NewAudit(&audit) })
	ann, ben := key(access.Key{ID: "ann", Team: "crawlers"}), key(access.Key{ID: "ben", Team: "crawlers"})
	eve, boss := key(access.Key{ID: "eve"}), key(access.Key{ID: "boss", Role: access.Admin})
	id := w.Task(w.Do(http.MethodPost, "/v2/tasks", listed, ann...)).ID
	path := "/v2/tasks/" + id + "/network"
	w.Problem(w.Do(http.MethodGet, path, "", eve...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodPut, path, closing, eve...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodPut, path, closing, boss...), http.StatusNotFound, api.CodeNotFound)
	wantNetwork(t, w.Do(http.MethodGet, path, "", boss...), "hosts", `"a.example"`)
	wantNetwork(t, w.Do(http.MethodPut, path, `{"allow_hosts":["B.Example.","b.example"]}`, ben...), "hosts", `"b.example"`)
	apitest.Eventually(t, "the audit record", func() bool {
		return slices.ContainsFunc(audit.All(t, 1), func(r map[string]any) bool {
			hosts, _ := r["allow_hosts"].([]any)
			return r["who"] == "ben" && r["task"] == id && slices.Equal(hosts, []any{"b.example"})
		})
	})
}

func TestAListBeyondTheCeilingIsExplained(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	ann := key(access.Key{ID: "ann", Ceilings: access.Ceilings{Hosts: []string{"a.example"}}})
	path := "/v2/tasks/" + w.Task(w.Do(http.MethodPost, "/v2/tasks", listed, ann...)).ID + "/network"
	w.ProblemSays(w.Do(http.MethodPut, path, `{"allow_hosts":["b.example"]}`, ann...), http.StatusForbidden, api.CodeForbidden, "may not reach b.example")
	w.SetCeilings("ann", access.Ceilings{Networks: []string{"none"}}, access.FieldNetworks)
	w.ProblemSays(w.Do(http.MethodPut, path, `{"allow_hosts":["a.example"]}`, ann...), http.StatusForbidden, api.CodeForbidden, "--networks")
	wantNetwork(t, w.Do(http.MethodPut, path, closing, ann...), "hosts", "")
}

func TestARefusedChangeIsExplained(t *testing.T) {
	w := apitest.NewWorld(t)
	path := "/v2/tasks/" + string(w.Submitted(listed))
	for body, want := range map[string]string{`{}`: "is missing", `{"allow_hosts":null}`: "is missing", `{"allow_hosts":"b.example"}`: "/allow_hosts",
		`{"allow_hosts":["https://b.example"]}`: "/allow_hosts/0", `{"allow_hosts":[],"network":"egress"}`: "/network"} {
		a := w.Do(http.MethodPut, path+"/network", body)
		if w.Problem(a, http.StatusBadRequest, api.CodeInvalidTask); !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: got %s, want %q in it", body, a.Body, want)
		}
	}
	w.Do(http.MethodPost, path+"/cancel", "")
	w.Problem(w.Do(http.MethodPut, path+"/network", closing), http.StatusConflict, api.CodeNotRunning)
	wantNetwork(t, w.Do(http.MethodGet, path+"/network", ""), "hosts", `"a.example"`)
	for _, network := range []string{"none", "egress"} {
		path := "/v2/tasks/" + string(w.Submitted(`{"image":"busybox:1","network":"`+network+`"}`)) + "/network"
		w.ProblemSays(w.Do(http.MethodPut, path, closing), http.StatusConflict, api.CodeNoHostList, "--allow-host")
		wantNetwork(t, w.Do(http.MethodGet, path, ""), network, "")
	}
}
