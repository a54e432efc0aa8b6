package api_test

import (
	"net/http"
	"testing"

	"ecs/internal/access"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestAnOwnerMayBeTheNameOfAKey(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	operator, other := key(access.Key{ID: "op", Role: access.Operate}), key(access.Key{ID: "k0", Name: "k1"})
	key(access.Key{ID: "k3", Name: "twin"})
	key(access.Key{ID: "k4", Name: "twin"})
	alone := w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, key(access.Key{ID: "k1", Name: "crawler"})...))
	inTeam := w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, key(access.Key{ID: "k2", Name: "ann", Team: "ci"})...))
	for owner, want := range map[string]string{"crawler": alone.ID, "k1": alone.ID, "ann": inTeam.ID} {
		if got := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks?owner="+owner, "", operator...)).Tasks; len(got) != 1 || got[0].ID != want {
			t.Errorf("%s: got %d tasks, want %s", owner, len(got), want)
		}
	}
	for _, path := range []string{"/v2/tasks", "/v2/batches", "/v2/usage", "/v2/webhooks", "/v2/overview", "/v2/images/logins", "/v2/secrets"} {
		w.Problem(w.Do(http.MethodGet, path+"?owner=twin", "", operator...), http.StatusBadRequest, api.CodeBadRequest)
		w.Problem(w.Do(http.MethodGet, path+"?owner=twin", "", other...), http.StatusForbidden, api.CodeForbidden)
	}
}
