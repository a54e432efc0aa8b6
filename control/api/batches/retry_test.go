package batches_test

import (
	"bytes"
	"net/http"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// retryPath submits and cancels a batch with this first line, and returns the path for retrying it.
func retryPath(w *apitest.World, head string) string {
	path := "/v2/batches/" + w.Batch(w.Do(http.MethodPost, "/v2/batches", head+"\n{}")).ID
	w.Batch(w.Do(http.MethodPost, path+"/cancel", ""))
	return path + "/retry"
}

func TestARetryChangesOnlyWhatItNames(t *testing.T) {
	w := apitest.NewWorld(t)
	path := retryPath(w, `{"task":{"image":"busybox:1","resources":{"pids":50},"timeouts":{"pull":"7s"}},"parallel":3,"rate":2,"halt":{"failures":4}}`)
	b := w.Batch(w.Do(http.MethodPost, path, `{"image":"other","resources":{"memory":"512MiB","cpu":1.5},"timeouts":{"run":"9s"},"rate":5}`))
	if s := b.Spec; s.Image != "other:latest" || s.Resources != (api.Resources{CPU: 1500, CPULimit: 1500, Memory: 512 << 20, Pids: 50}) ||
		s.Timeouts.Run != api.Duration(9*time.Second) || s.Timeouts.Pull != api.Duration(7*time.Second) || b.Parallel != 3 || b.Rate != 5 || b.Halt.Failures != 4 {
		t.Errorf("got %+v", b)
	}
	if p := w.Problem(w.Do(http.MethodPost, path, ""), http.StatusConflict, api.CodeNothingToRetry); p.Batch != b.ID {
		t.Errorf("a second retry: got %+v, want the ID of the first", p)
	}
	w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", ""))
	b = w.Batch(w.Do(http.MethodPost, path, `{"resources":{"cpu_limit":0.1},"parallel":1,"halt":{"percent":5}}`))
	if b.Spec.Image != "busybox:1" || b.Spec.Resources.CPU != 100 || b.Parallel != 1 || b.Rate != 2 || *b.Halt != (api.BatchHalt{Percent: 5}) {
		t.Errorf("got %+v", b)
	}
}

func TestTheChangesOfARetryAreCheckedLikeANewTask(t *testing.T) {
	w := apitest.NewWorld(t)
	w.TakesCommands()
	path := retryPath(w, `{"task":{"image":"busybox:1","exec":true}}`)
	w.Apply(state.PutKey{Key: access.Key{ID: apitest.Alice, Role: access.Run, Hash: "hash",
		Ceilings: access.Ceilings{Memory: 300 << 20, Run: time.Hour, Registries: []string{"docker.io"}}}})
	for body, pointer := range map[string]string{
		`{"command":["other"]}`:                       "/command",
		`{"image":"Upper"}`:                           "/image",
		`{"image":"other.test/a"}`:                    "/image",
		`{"resources":{"memory":"16MiB"}}`:            "/resources/memory",
		`{"resources":{"memory":"301MiB"}}`:           "/resources/memory",
		`{"resources":{"memory_reservation":"1GiB"}}`: "/resources/memory_reservation",
		`{"timeouts":{"run":"2h"}}`:                   "/timeouts/run",
		`{"files_tar":""}`:                            "/files_tar",
	} {
		if p := apitest.DecodeAs[api.Problem](t, w.Do(http.MethodPost, path, body)); len(p.Errors) != 1 || p.Errors[0].Pointer != pointer {
			t.Errorf("%s: got %+v, want a fault of %s", body, p, pointer)
		}
	}
}

func TestTheKeyOfARetryCoversItsChanges(t *testing.T) {
	w := apitest.NewWorld(t)
	for key, bodies := range map[string]struct{ first, same, other string }{
		"none":   {"", "{}", `{"failed_only":true}`},
		"order":  {`{"parallel":1,"files_tar":"a"}`, `{"files_tar":"a", "parallel":1}`, `{"parallel":1,"files_tar":"b"}`},
		"digest": {`{"files_tar":"a","files_digest":"1"}`, `{"files_tar":"b","files_digest":"1"}`, `{"files_tar":"a","files_digest":"2"}`},
	} {
		path := retryPath(w, apitest.BatchHead)
		post := func(body string) apitest.Answer { return w.Do(http.MethodPost, path, body, "Idempotency-Key", key) }
		if w.Batch(post(bodies.first)).ID != w.Batch(post(bodies.same)).ID {
			t.Errorf("%s: got two batches, want one", key)
		}
		w.Problem(post(bodies.other), http.StatusConflict, api.CodeKeyConflict)
	}
}

func TestARetryKeepsAPasswordOnlyForItsRegistry(t *testing.T) {
	box, err := seal.NewBox(make([]byte, seal.KeySize))
	if err != nil {
		t.Fatal(err)
	}
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Sealer = box })
	for _, c := range []struct{ image, changes, want string }{
		{"one.test/x", ``, "old"},
		{"one.test/x", `{"image":"one.test/y:2"}`, "old"},
		{"one.test/x", `{"image":"one.test:5000/x"}`, ""},
		{"one.test/x", `{"image":"x"}`, ""},
		{"team/x", `{"image":"y"}`, "old"},
		{"team/x", `{"image":"docker.io/team/x"}`, ""}, // the agents may have another default registry
		{"one.test/x", `{"registry_auth":{"username":"u","password":"new"}}`, "new"},
	} {
		path := retryPath(w, `{"task":{"image":"`+c.image+`","secret_env":["A=kept"],"registry_auth":{"username":"u","password":"old"}}}`)
		b := w.Batch(w.Do(http.MethodPost, path, c.changes))
		plain, err := box.Open(w.Snapshot().Batch(task.ID(b.ID)).Template.Spec.Secrets, []byte(b.ID))
		has := func(text string) bool { return bytes.Contains(plain, []byte(text)) }
		if err != nil || !has("A=kept") || !has(c.want) || has("old") != (c.want == "old") || b.Spec.HasRegistryAuth != (c.want != "") || len(b.Spec.SecretEnv) != 1 {
			t.Errorf("%+v: got the secrets %q and %v", c, plain, err)
		}
	}
}

// An older leader would not know how to send the files.
func TestItemFilesAndTheFilesOfARetryNeedTheirLogVersion(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BeforeUpgrade, apitest.KeepingFiles(new(storetest.Memory)))
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionBatches})
	w.Problem(w.Do(http.MethodPost, "/v2/batches", apitest.BatchWithItemFiles(1)), http.StatusConflict, api.CodeUpgrade)
	w.Problem(w.Do(http.MethodPost, retryPath(w, apitest.BatchHead), `{"files_tar":"tar"}`), http.StatusConflict, api.CodeUpgrade)
}
