package v1_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestOldServiceRoutesKeepTheirShape(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, version := range []string{"/v1.0", "/v1.1"} {
		href := func(route string) string { return `"links":{"self":{"href":"` + w.URL + version + route + `"}}` }
		for route, want := range map[string]string{
			"/_version":            `{"version":"1.2.3",` + href("/_version") + "}\n",
			"/_noop":               `{` + href("/_noop") + "}\n",
			"/_health":             `{"status":"green","details":{},` + href("/_health") + "}\n",
			"/_health?quick=true":  `{"status":"green","details":{},` + href("/_health") + "}\n",
			"/_health?quick=false": `{"status":"green","details":{"docker remote api":{"status":"green","details":{"api version":"green","connectivity":"green"}},"raft":{"status":"green"}},` + href("/_health") + "}\n",
		} {
			a := w.Do(http.MethodGet, version+route, "")
			if a.Status != http.StatusOK || string(a.Body) != want || !strings.HasPrefix(a.Header.Get("Content-Type"), "application/json") {
				t.Errorf("%s: got %d %s, want %s", route, a.Status, a.Body, want)
			}
		}
		for _, quick := range []string{"maybe", "", "1", "TRUE", "yes"} {
			w.Problem(w.Do(http.MethodGet, version+"/_health?quick="+quick, ""), http.StatusBadRequest, api.CodeBadRequest)
		}
	}
}

// Only operators learn the names and engines of nodes.
func TestHealthHasDetailsForOperators(t *testing.T) {
	w := apitest.NewWorld(t)
	a := w.Do(http.MethodGet, "/v1.1/_health?quick=false", "", "Authorization", apitest.Basic(apitest.Olga, "o-secret"))
	parts := apitest.DecodeAs[api.HealthV1](t, a).Details
	if got := parts["docker remote api"].Details["agent a1"]; got != "Docker 20.10" {
		t.Errorf("got %s, want the engine of a1", a.Body)
	}
	if got := parts["raft"].Details["detail"]; got != "leader c1" {
		t.Errorf("got %s, want the leader", a.Body)
	}
}

func TestHealthIsRedWhenNothingCanRun(t *testing.T) {
	red := func(w *apitest.World, why string) {
		t.Helper()
		for _, quick := range []string{"true", "false"} {
			a := w.Do(http.MethodGet, "/v1.1/_health?quick="+quick, "")
			if got := apitest.DecodeAs[api.HealthV1](t, a); a.Status != http.StatusServiceUnavailable || got.Status != "red" {
				t.Errorf("%s: got %d %s, want red", why, a.Status, a.Body)
			}
		}
	}
	w := apitest.NewWorld(t)
	w.HealthReport.Ready = false
	red(w, "not ready")
	w = apitest.NewWorld(t)
	unfit := "the engine hangs"
	w.Apply(state.SetNode{Node: "a1", Unfit: &unfit, Epoch: w.Snapshot().Node("a1").Epoch})
	red(w, "no engine answers")
	w = apitest.NewWorld(t)
	w.Do(http.MethodPost, "/v2/nodes/a1/drain", "")
	red(w, "all agents drain")
	if a := w.Do(http.MethodGet, "/v1.1/_health?quick=false", ""); apitest.DecodeAs[api.HealthV1](t, a).Details["docker remote api"].Status != "green" {
		t.Errorf("got %s, want the engines green, because they answer", a.Body)
	}
	w = apitest.NewWorld(t)
	w.HealthReport.Checks = append(w.HealthReport.Checks, api.Check{Name: "gossip", Detail: "alone"})
	if a := w.Do(http.MethodGet, "/v1.1/_health?quick=false", ""); a.Status != http.StatusOK || apitest.DecodeAs[api.HealthV1](t, a).Details["gossip"].Status != "red" {
		t.Errorf("got %d %s, want gossip red and the service green", a.Status, a.Body)
	}
}
