package api

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"testing"

	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/proto/api"
)

func TestAKeyIsMadeListedUsedAndRevoked(t *testing.T) {
	w := newWorld(t)
	a := w.do(http.MethodPost, "/v2/keys", `{"name":"crawler","role":"run","rate":7,"quota":0}`)
	if a.status != http.StatusCreated {
		t.Fatalf("got %d %s", a.status, a.body)
	}
	k := decodeAs[api.Key](t, a)
	if len(k.ID) != 32 || len(k.Secret) != 32 || k.Role != "run" || *k.Rate != 7 || *k.Quota != 0 || k.Concurrency != nil || k.CreatedBy != root {
		t.Errorf("got %+v", k)
	}
	kept := w.store.Snapshot().Key(k.ID)
	if kept.Limits != (access.Limits{Rate: 7, Quota: access.NoLimit}) || kept.Hash != auth.HashSecret(k.Secret) {
		t.Errorf("got %+v in the replicated state", kept)
	}
	ring := auth.NewKeyring(nil, access.Run, w)
	if !rightAs(ring, k.ID, k.Secret, access.Run) {
		t.Error("the new key is refused")
	}
	list := w.do(http.MethodGet, "/v2/keys", "")
	if bytes.Contains(list.body, []byte(k.Secret)) || bytes.Contains(list.body, []byte(kept.Hash)) || !bytes.Contains(list.body, []byte(k.ID)) {
		t.Errorf("got %s", list.body)
	}
	for range 2 {
		if a := w.do(http.MethodDelete, "/v2/keys/"+k.ID, ""); a.status != http.StatusOK || decodeAs[api.Key](t, a).RevokedBy != root {
			t.Errorf("got %d %s", a.status, a.body)
		}
	}
	if rightAs(ring, k.ID, k.Secret, access.Run) {
		t.Error("a revoked key is accepted")
	}
	w.problem(w.do(http.MethodDelete, "/v2/keys/nobody", ""), http.StatusNotFound, api.CodeNotFound)
	only := decodeAs[api.Key](t, w.do(http.MethodPost, "/v2/keys", `{"role":"admin"}`))
	w.problem(w.do(http.MethodDelete, "/v2/keys/"+only.ID, ""), http.StatusConflict, api.CodeLastAdmin)
}

func rightAs(k *auth.Keyring, key, secret string, role access.Role) bool {
	who, err := k.Authenticate(context.Background(), auth.Attempt{Key: key, Secret: secret})
	return err == nil && who.Owner == key && who.Role == role
}

func TestEveryFaultOfANewKeyIsNamed(t *testing.T) {
	w := newWorld(t)
	p := w.problem(w.do(http.MethodPost, "/v2/keys", `{"name":"a\u0007","role":"root","rate":-1,"concurrency":"x","quota":1000001,"color":1}`),
		http.StatusBadRequest, api.CodeInvalidTask)
	var named []string
	for _, f := range p.Errors {
		named = append(named, f.Pointer)
	}
	for _, want := range []string{"/name", "/role", "/rate", "/concurrency", "/quota", "/color"} {
		if !strings.Contains(strings.Join(named, " "), want) {
			t.Errorf("%s is missing in %v", want, named)
		}
	}
	w.problem(w.do(http.MethodPost, "/v2/keys", `{}`), http.StatusBadRequest, api.CodeInvalidTask)
	w.problem(w.do(http.MethodPost, "/v2/keys", `[`), http.StatusBadRequest, api.CodeBadRequest)
}

func TestOperatorsSeeAndStopTheTasksOfOthers(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(hello)
	path := "/v2/tasks/" + string(id)
	asBob, asOlga := []string{"Authorization", basic(bob, "b-secret")}, []string{"Authorization", basic(olga, "o-secret")}
	w.problem(w.do(http.MethodGet, path, "", asBob...), http.StatusNotFound, api.CodeNotFound)
	w.problem(w.do(http.MethodPost, path+"/cancel", "", asBob...), http.StatusNotFound, api.CodeNotFound)
	w.problem(w.do(http.MethodGet, "/v2/tasks?owner="+alice, "", asBob...), http.StatusForbidden, api.CodeForbidden)
	w.problem(w.do(http.MethodGet, "/v2/tasks?owner=*", "", asBob...), http.StatusForbidden, api.CodeForbidden)
	if a := w.do(http.MethodGet, "/v2/tasks?owner="+bob, "", asBob...); a.status != http.StatusOK {
		t.Errorf("got %d for bob's own tasks", a.status)
	}
	if got := w.task(w.do(http.MethodGet, path, "", asOlga...)); got.Owner != alice {
		t.Errorf("got owner %q, want %s", got.Owner, alice)
	}
	for query, want := range map[string]int{"": 0, "?owner=*": 1, "?owner=" + alice: 1, "?owner=" + bob: 0} {
		if got := decodeAs[api.TaskList](t, w.do(http.MethodGet, "/v2/tasks"+query, "", asOlga...)); len(got.Tasks) != want {
			t.Errorf("%q: got %d tasks, want %d", query, len(got.Tasks), want)
		}
	}
	w.problem(w.do(http.MethodGet, path+"/attach", "", asOlga...), http.StatusNotFound, api.CodeNotFound)
	if got := w.task(w.do(http.MethodPost, path+"/cancel", "", asOlga...)); got.Reason != "cancelled by an operator" {
		t.Errorf("got reason %q", got.Reason)
	}
}
