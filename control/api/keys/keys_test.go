package keys_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestAKeyIsMadeListedUsedAndRevoked(t *testing.T) {
	w := apitest.NewWorld(t)
	a := w.Do(http.MethodPost, "/v2/keys", `{"name":"crawler","role":"run","rate":7,"quota":0}`)
	if a.Status != http.StatusCreated {
		t.Fatalf("got %d %s", a.Status, a.Body)
	}
	k := apitest.DecodeAs[api.Key](t, a)
	if len(k.ID) != 32 || len(k.Secret) != 32 || k.Role != "run" || *k.Rate != 7 || *k.Quota != 0 || k.Concurrency != nil || k.CreatedBy != apitest.Root {
		t.Errorf("got %+v", k)
	}
	kept := w.Store.Snapshot().Key(k.ID)
	if kept.Limits != (access.Limits{Rate: 7, Quota: access.NoLimit}) || kept.Hash != auth.HashSecret(k.Secret) {
		t.Errorf("got %+v in the replicated state", kept)
	}
	ring := auth.NewKeyring(nil, access.Run, w)
	if !rightAs(ring, k.ID, k.Secret, access.Run) {
		t.Error("the new key is refused")
	}
	list := w.Do(http.MethodGet, "/v2/keys", "")
	if bytes.Contains(list.Body, []byte(k.Secret)) || bytes.Contains(list.Body, []byte(kept.Hash)) || !bytes.Contains(list.Body, []byte(k.ID)) {
		t.Errorf("got %s", list.Body)
	}
	for range 2 {
		if a := w.Do(http.MethodDelete, "/v2/keys/"+k.ID, ""); a.Status != http.StatusOK || apitest.DecodeAs[api.Key](t, a).RevokedBy != apitest.Root {
			t.Errorf("got %d %s", a.Status, a.Body)
		}
	}
	if rightAs(ring, k.ID, k.Secret, access.Run) {
		t.Error("a revoked key is accepted")
	}
	w.Problem(w.Do(http.MethodDelete, "/v2/keys/nobody", ""), http.StatusNotFound, api.CodeNotFound)
	only := apitest.DecodeAs[api.Key](t, w.Do(http.MethodPost, "/v2/keys", `{"role":"admin"}`))
	w.Problem(w.Do(http.MethodDelete, "/v2/keys/"+only.ID, ""), http.StatusConflict, api.CodeLastAdmin)
}

func rightAs(k *auth.Keyring, key, secret string, role access.Role) bool {
	who, err := k.Authenticate(context.Background(), auth.Attempt{Key: key, Secret: secret})
	return err == nil && who.Owner == key && who.Role == role
}

func TestEveryFaultOfANewKeyIsNamed(t *testing.T) {
	w := apitest.NewWorld(t)
	p := w.Problem(w.Do(http.MethodPost, "/v2/keys", `{"name":"a\u0007","role":"root","rate":-1,"concurrency":"x","quota":1000001,"color":1}`),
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
	w.Problem(w.Do(http.MethodPost, "/v2/keys", `{}`), http.StatusBadRequest, api.CodeInvalidTask)
	w.Problem(w.Do(http.MethodPost, "/v2/keys", `[`), http.StatusBadRequest, api.CodeBadRequest)
}

func TestKeysAreChanged(t *testing.T) {
	w := apitest.NewWorld(t)
	made := apitest.DecodeAs[api.Key](t, w.Do(http.MethodPost, "/v2/keys", `{"role":"run","rate":5,"max_running":3,"max_cpu":"1500m","max_memory":"2GiB","max_run":"1h","max_result":"5GiB",
		"networks":["none"],"registries":["index.docker.io/team/","LocalHost"],"capabilities":[],"weight":2}`))
	if c := made.Ceilings; c.MaxRunning != 3 || c.MaxCPU != 1500 || c.MaxMemory != 2<<30 || c.MaxRun != api.Duration(time.Hour) || c.Weight != 2 || c.MaxResult != 5<<30 ||
		fmt.Sprint(c.Networks, c.Registries, c.Capabilities) != "[none] [docker.io/team localhost] []" || c.Capabilities == nil {
		t.Errorf("got %+v", c)
	}
	path := "/v2/keys/" + made.ID
	got := apitest.DecodeAs[api.Key](t, w.Do(http.MethodPatch, path, `{"rate":null,"quota":0,"max_running":0,"networks":null,"max_run":"2h"}`))
	if got.Rate != nil || got.Quota == nil || *got.Quota != 0 || got.Ceilings == nil || got.MaxRunning != 0 || got.Networks != nil || got.MaxRun != api.Duration(2*time.Hour) || got.Weight != 2 {
		t.Errorf("got %+v", got)
	}
	for body, pointer := range map[string]string{`{}`: "", `{"role":"admin"}`: "/role", `{"team":"a"}`: "/team", `{"max_runing":1}`: "/max_runing", `{"networks":["host"]}`: "/networks/0",
		`{"registries":[]}`: "/registries", `{"registries":["https://x.org"]}`: "/registries/0", `{"registries":["library"]}`: "/registries/0", `{"capabilities":["SYS_ADMIN"]}`: "/capabilities/0",
		`{"max_memory":"1MiB"}`: "/max_memory", `{"weight":1001}`: "/weight", `{"max_run":"1ms"}`: "/max_run", `{"max_result":1}`: "/max_result"} {
		p := w.Problem(w.Do(http.MethodPatch, path, body), http.StatusBadRequest, api.CodeInvalidTask)
		if len(p.Errors) != 1 || p.Errors[0].Pointer != pointer {
			t.Errorf("%s: got %+v", body, p.Errors)
		}
	}
	w.Problem(w.Do(http.MethodPatch, "/v2/keys/none", `{"rate":1}`), http.StatusNotFound, api.CodeNotFound)
}
