package api

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

func TestATaskThatAKeyNeverAllowsIsRefused(t *testing.T) {
	w, key := keyWorld(t, func(cfg *Config) { cfg.Policy().Registries.Default = "127.0.0.1:5000" })
	ann := key(access.Key{ID: "ann", Ceilings: access.Ceilings{Run: time.Minute, MilliCPU: 2000, Memory: 1 << 30, Networks: []string{"none"},
		Registries: []string{"127.0.0.1:5000"}, Capabilities: []string{"CHOWN"}}})
	submit := func(body string, more ...string) answer {
		return w.do(http.MethodPost, "/v2/tasks", body, append(more, ann...)...)
	}
	for name, refused := range map[string]struct{ body, pointer, says string }{
		"run":          {`{"image":"a:1","timeouts":{"run":"2m"}}`, "/timeouts/run", "a task of this key may run for at most 1m, not 2m (an admin can change this with `ecsctl keys update ann --max-run`)"},
		"grace":        {`{"image":"a:1","timeouts":{"run":"50s","grace":"21s"}}`, "/timeouts/grace", "at most 1m, or 1m10s with its grace period: after a run limit of 50s, the grace period may be at most 20s, not 21s"},
		"grace alone":  {`{"image":"a:1","timeouts":{"grace":"1h"}}`, "/timeouts/grace", "the grace period may be at most 10s, not 1h"},
		"cpu":          {`{"image":"a:1","resources":{"cpu":3}}`, "/resources/cpu", "all tasks of this key together may reserve 2 CPU, and this one alone asks for 3"},
		"memory":       {`{"image":"a:1","resources":{"memory":"2GiB"}}`, "/resources/memory", "may have 1GiB of memory, and this one alone asks for 2GiB"},
		"network":      {`{"image":"a:1","network":"egress"}`, "/network", "may not use the network egress, only none"},
		"registry":     {`{"image":"docker.io/library/a:1"}`, "/image", "may not run docker.io/library/a, only images of 127.0.0.1:5000"},
		"capability":   {`{"image":"a:1","cap_add":["KILL","CHOWN"]}`, "/cap_add", "the capability KILL, only CHOWN"},
		"capabilities": {`{"image":"a:1","capabilities":"docker"}`, "/capabilities", "the capability AUDIT_WRITE, only CHOWN"},
	} {
		p := w.problem(submit(refused.body), http.StatusForbidden, api.CodeForbidden)
		if len(p.Errors) != 1 || p.Errors[0].Pointer != refused.pointer || !strings.Contains(p.Detail, refused.says) {
			t.Errorf("%s: got %+v", name, p)
		}
	}
	// What the caller leaves out never exceeds a ceiling.
	w.change("ann", access.Ceilings{Run: time.Second, MilliCPU: 100, Memory: 64 << 20}, access.FieldRun, access.FieldCPU, access.FieldMemory)
	a := submit(`{"image":"a:1","cap_add":["CHOWN"]}`, "Idempotency-Key", "k")
	got := w.task(a)
	if s := got.Spec; a.status != http.StatusAccepted || s.Timeouts.Run != api.Duration(time.Second) || s.Resources.CPU != 100 || s.Resources.Memory != 64<<20 {
		t.Errorf("got %d %+v", a.status, s)
	}
	// A task that was accepted stays so, although the key may no longer do the same.
	w.change("ann", access.Ceilings{Capabilities: []string{}}, access.FieldCapabilities)
	if again := submit(`{"image":"a:1","cap_add":["CHOWN"]}`, "Idempotency-Key", "k"); w.task(again).ID != got.ID {
		t.Errorf("the same request again: got %d %s", again.status, again.body)
	}
	w.problem(submit(`{"image":"a:1","cap_add":["CHOWN"]}`), http.StatusForbidden, api.CodeForbidden)
}

func TestALongGracePeriodCountsAsRunTime(t *testing.T) {
	w, key := keyWorld(t)
	ann := key(access.Key{ID: "ann", Ceilings: access.Ceilings{Run: time.Minute}})
	for timeouts, run := range map[string]time.Duration{
		`{}`: time.Minute, `{"run":"1m"}`: time.Minute, `{"run":"1m","grace":"10s"}`: time.Minute, `{"grace":"0s"}`: time.Minute,
		`{"run":"50s","grace":"20s"}`: 50 * time.Second, `{"grace":"30s"}`: 40 * time.Second,
	} {
		a := w.do(http.MethodPost, "/v2/tasks", `{"image":"a:1","timeouts":`+timeouts+`}`, ann...)
		if a.status != http.StatusAccepted || w.task(a).Spec.Timeouts.Run != api.Duration(run) {
			t.Errorf("%s: got %d %s, want a run limit of %s", timeouts, a.status, a.body, run)
		}
	}
	// A short grace period does not buy run time.
	w.problem(w.do(http.MethodPost, "/v2/tasks", `{"image":"a:1","timeouts":{"run":"65s","grace":"0s"}}`, ann...), http.StatusForbidden, api.CodeForbidden)
}

func TestWarmContainersKeepTheRegistriesOfAKey(t *testing.T) {
	w, key := keyWorld(t)
	ann := key(access.Key{ID: "ann", Role: access.Operate, Ceilings: access.Ceilings{Registries: []string{"127.0.0.1:5000"}}})
	p := w.problem(w.do(http.MethodPost, "/v2/images/warm", `{"image":"busybox:1","count":1}`, ann...), http.StatusForbidden, api.CodeForbidden)
	if !strings.Contains(p.Detail, "only images of 127.0.0.1:5000 (an admin can change this") {
		t.Errorf("got %q, want it to name the allowed registry and the remedy", p.Detail)
	}
	if a := w.do(http.MethodPost, "/v2/images/warm", `{"image":"127.0.0.1:5000/a:1","count":1}`, ann...); a.status != http.StatusOK {
		t.Errorf("an allowed image: got %d %s, want 200", a.status, a.body)
	}
	w.catchUp = func() { w.change("ann", access.Ceilings{Registries: []string{"a.example"}}, access.FieldRegistries) }
	w.problem(w.do(http.MethodPost, "/v2/images/warm", `{"image":"127.0.0.1:5000/a:1","count":2}`, ann...), http.StatusForbidden, api.CodeForbidden)
}

// A request of API v1 can choose neither its network nor its capabilities.
func TestTasksOfV1KeepTheCeilings(t *testing.T) {
	w, key := keyWorld(t)
	w.runsV1()
	ann := key(access.Key{ID: "ann", Ceilings: access.Ceilings{Memory: 64 << 20, MilliCPU: 100, Networks: []string{"none"}, Capabilities: []string{}}})
	if a := w.do(http.MethodPost, "/v1.1/tasks", `{"docker_image":"busybox:1","cmd":["true"]}`, ann...); a.status != http.StatusCreated {
		t.Errorf("got %d %s", a.status, a.body)
	}
	c := &access.Ceilings{Networks: []string{"none"}, Capabilities: []string{"CHOWN"}}
	s := task.Spec{Image: "a:1", DefaultCaps: true}
	fitDefaults(&s, task.V1, c)
	if s = s.WithDefaults(task.V1, true); s.Network != task.NetworkNone || s.DefaultCaps || fmt.Sprint(s.CapAdd) != "[CHOWN]" {
		t.Errorf("got %+v", s)
	}
	if err := permit(Registries{}, c, &task.Task{Owner: "ann", Spec: s}); err != nil {
		t.Errorf("got %v, want it permitted", err)
	}
}

func (w *world) change(key string, c access.Ceilings, fields ...string) {
	w.t.Helper()
	if err := w.UpdateKey(w.t.Context(), access.Key{ID: key, Ceilings: c}, fields); err != nil {
		w.t.Fatal(err)
	}
}

func TestKeysAreChanged(t *testing.T) {
	w := newWorld(t)
	made := decodeAs[api.Key](t, w.do(http.MethodPost, "/v2/keys", `{"role":"run","rate":5,"max_running":3,"max_cpu":"1500m","max_memory":"2GiB","max_run":"1h","max_result":"5GiB",
		"networks":["none"],"registries":["index.docker.io/team/","LocalHost"],"capabilities":[],"weight":2}`))
	if c := made.Ceilings; c.MaxRunning != 3 || c.MaxCPU != 1500 || c.MaxMemory != 2<<30 || c.MaxRun != api.Duration(time.Hour) || c.Weight != 2 || c.MaxResult != 5<<30 ||
		fmt.Sprint(c.Networks, c.Registries, c.Capabilities) != "[none] [docker.io/team localhost] []" || c.Capabilities == nil {
		t.Errorf("got %+v", c)
	}
	path := "/v2/keys/" + made.ID
	got := decodeAs[api.Key](t, w.do(http.MethodPatch, path, `{"rate":null,"quota":0,"max_running":0,"networks":null,"max_run":"2h"}`))
	if got.Rate != nil || got.Quota == nil || *got.Quota != 0 || got.Ceilings == nil || got.MaxRunning != 0 || got.Networks != nil || got.MaxRun != api.Duration(2*time.Hour) || got.Weight != 2 {
		t.Errorf("got %+v", got)
	}
	for body, pointer := range map[string]string{`{}`: "", `{"role":"admin"}`: "/role", `{"team":"a"}`: "/team", `{"max_runing":1}`: "/max_runing", `{"networks":["host"]}`: "/networks/0",
		`{"registries":[]}`: "/registries", `{"registries":["https://x.org"]}`: "/registries/0", `{"registries":["library"]}`: "/registries/0", `{"capabilities":["SYS_ADMIN"]}`: "/capabilities/0",
		`{"max_memory":"1MiB"}`: "/max_memory", `{"weight":1001}`: "/weight", `{"max_run":"1ms"}`: "/max_run", `{"max_result":1}`: "/max_result"} {
		p := w.problem(w.do(http.MethodPatch, path, body), http.StatusBadRequest, api.CodeInvalidTask)
		if len(p.Errors) != 1 || p.Errors[0].Pointer != pointer {
			t.Errorf("%s: got %+v", body, p.Errors)
		}
	}
	w.problem(w.do(http.MethodPatch, "/v2/keys/none", `{"rate":1}`), http.StatusNotFound, api.CodeNotFound)
}

func TestRegistriesOfAllKeys(t *testing.T) {
	w := newWorld(t, func(cfg *Config) { cfg.Policy().Registries.Allowed = []string{"docker.io", "127.0.0.1:5000/team"} })
	for image, allowed := range map[string]bool{"busybox": true, "docker.io/x/y:1": true, "ecs-demo/busybox@sha256:" + strings.Repeat("a", 64): true,
		"127.0.0.1:5000/team/app:1": true, "127.0.0.1:5000/teams/app:1": false, "127.0.0.1:5001/team/app": false, "127.0.0.1/team/app": false, "localhost/a": false, "quay.io/busybox": false} {
		a := w.do(http.MethodPost, "/v2/tasks", fmt.Sprintf(`{"image":%q}`, image))
		if allowed != (a.status == http.StatusAccepted) {
			t.Errorf("%s: got %d %s", image, a.status, a.body)
		}
		if !allowed {
			w.problem(a, http.StatusForbidden, api.CodeForbidden)
		}
	}
	w.problem(w.do(http.MethodPost, "/v2/images/warm", `{"image":"quay.io/busybox:1","count":1}`), http.StatusForbidden, api.CodeForbidden)
	if a := w.do(http.MethodPost, "/v2/images/warm", `{"image":"quay.io/busybox:1","count":0}`); a.status != http.StatusOK {
		t.Errorf("warm containers of a registry that was excluded later can't be ended: got %d %s", a.status, a.body)
	}
}

func TestNamesWithoutARegistryMeanTheDefaultOne(t *testing.T) {
	r := Registries{Default: "registry.example.com"}
	for image, want := range map[string]string{
		"busybox": "registry.example.com/busybox", "team/app:1": "registry.example.com/team/app", "library/busybox:1": "registry.example.com/library/busybox",
		"docker.io/busybox:1": "docker.io/library/busybox", "index.docker.io/team/app": "docker.io/team/app", "localhost:5000/a@sha256:" + strings.Repeat("0", 64): "localhost:5000/a",
	} {
		if got := r.RepositoryOf(image); got != want {
			t.Errorf("%s: got %s, want %s", image, got, want)
		}
	}
	if got := (Registries{}).RepositoryOf("busybox:1"); got != "docker.io/library/busybox" {
		t.Errorf("without a default registry: got %s, want docker.io/library/busybox", got)
	}
}
