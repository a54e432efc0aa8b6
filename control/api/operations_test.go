package api

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"go.yaml.in/yaml/v3"

	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/proto/api"
)

// callsOf returns a function for each operation that calls it successfully. Like all
// answers in these tests, these are checked against openapi.yaml.
func callsOf(w *world) map[string]func() int {
	finished := w.ran("hello")
	waiting := func() string { return string(w.submitted(`{"image":"busybox:1"}`)) }
	call := func(method, path, body string) func() int {
		return func() int { return w.do(method, path, body).status }
	}
	const get, post, del = http.MethodGet, http.MethodPost, http.MethodDelete
	w.apply(state.UseLogVersion{LogVersion: version.Log})
	onBatch := func(method, rest string) func() int {
		return func() int {
			path := "/v2/batches/" + w.batch(w.do(post, "/v2/batches", batchOf(2))).ID
			w.do(post, path+"/cancel", "")
			return w.do(method, path+rest, "").status
		}
	}
	calls := map[string]func() int{
		"POST /v2/batches":             call(post, "/v2/batches", batchOf(2)),
		"GET /v2/batches":              call(get, "/v2/batches", ""),
		"GET /v2/batches/{id}":         onBatch(get, ""),
		"GET /v2/batches/{id}/results": onBatch(get, "/results"),
		"POST /v2/batches/{id}/cancel": onBatch(post, "/cancel"),
		"POST /v2/batches/{id}/retry":  onBatch(post, "/retry"),
		"PUT /v2/batches/{id}/files": func() int {
			w.apply(state.Found{Cluster: "c"})
			return w.do(http.MethodPut, "/v2/batches/"+w.batch(w.do(post, "/v2/batches", batchAwaitingFiles)).ID+"/files", "tar").status
		},

		"POST /v2/tasks":             call(post, "/v2/tasks", `{"image":"busybox:1"}`),
		"GET /v2/tasks":              call(get, "/v2/tasks", ""),
		"GET /v2/tasks/{id}":         call(get, "/v2/tasks/"+finished, ""),
		"POST /v2/tasks/{id}/cancel": func() int { return w.do(post, "/v2/tasks/"+waiting()+"/cancel", "").status },
		"GET /v2/tasks/{id}/output":  call(get, "/v2/tasks/"+finished+"/output?stream=stdout", ""),
		"GET /v2/tasks/{id}/outputs": func() int { return w.do(get, "/v2/tasks/"+w.left("a tar", exited(0))+"/outputs", "").status },
		"GET /v2/tasks/{id}/events":  call(get, "/v2/tasks/"+finished+"/events", ""),
		"GET /v2/tasks/{id}/attach": func() int {
			c := w.attach(task.ID(finished), "")
			_ = c.conn.Close(websocket.StatusNormalClosure, "")
			return http.StatusSwitchingProtocols
		},
		"POST /v2/tasks/{id}/deadline": func() int {
			return w.do(post, "/v2/tasks/"+waiting()+"/deadline", `{"in":"1m"}`).status
		},
		"GET /v2/nodes":      call(get, "/v2/nodes", ""),
		"GET /v2/nodes/{id}": call(get, "/v2/nodes/a1", ""),
		"POST /v2/nodes/{id}/drain": func() int {
			status := w.do(post, "/v2/nodes/a1/drain", "").status
			w.do(post, "/v2/nodes/a1/undrain", "") // other calls run tasks there
			return status
		},
		"POST /v2/nodes/{id}/undrain": call(post, "/v2/nodes/a1/undrain", ""),
		"POST /v2/nodes/{id}/leave":   call(post, "/v2/nodes/a1/leave?force=true", ""),
		"GET /v2/webhooks":            call(get, "/v2/webhooks", ""),
		"DELETE /v2/webhooks":         call(del, "/v2/webhooks", ""),
		"GET /v2/containers":          call(get, "/v2/containers", ""),
		"GET /v2/images":              call(get, "/v2/images", ""),
		"POST /v2/images/warm":        call(post, "/v2/images/warm", `{"image":"busybox:1","count":1}`),
		"GET /v2/cluster":             call(get, "/v2/cluster", ""),
		"POST /v2/cluster/snapshot":   call(post, "/v2/cluster/snapshot", ""),
		"POST /v2/cluster/gossip-key": call(post, "/v2/cluster/gossip-key", ""),
		"GET /v2/usage":               call(get, "/v2/usage", ""),
		"GET /v2/cluster/settings":    call(get, "/v2/cluster/settings", ""),
		"PATCH /v2/cluster/settings":  call(http.MethodPatch, "/v2/cluster/settings", `{"key_rate":5}`),
		"DELETE /v2/tasks/{id}":       func() int { return w.do(del, "/v2/tasks/"+w.ran("gone"), "").status },
		"GET /v2/store":               call(get, "/v2/store", ""),
		"POST /v2/store/check":        call(post, "/v2/store/check", ""),
		"GET /v2/cluster/sweep":       call(get, "/v2/cluster/sweep", ""),
		"POST /v2/cluster/sweep":      call(post, "/v2/cluster/sweep", ""),
		"GET /v2/cluster/upgrade":     call(get, "/v2/cluster/upgrade", ""),
		"POST /v2/cluster/upgrade":    call(post, "/v2/cluster/upgrade", ""),
		"PUT /v2/tasks/{id}/files": func() int {
			w.keys.files = func(string, io.Reader) error { return nil }
			id := w.submitted(awaitsFiles)
			w.start(id)
			return w.do(http.MethodPut, "/v2/tasks/"+string(id)+"/files", "tar").status
		},
		"GET /v2/keys":  call(get, "/v2/keys", ""),
		"POST /v2/keys": call(post, "/v2/keys", `{"role":"run"}`),
		"PATCH /v2/keys/{id}": func() int {
			made := decodeAs[api.Key](w.t, w.do(post, "/v2/keys", `{"role":"run"}`))
			return w.do(http.MethodPatch, "/v2/keys/"+made.ID, `{"max_running":2,"rate":null}`).status
		},
		"DELETE /v2/keys/{id}": func() int {
			made := decodeAs[api.Key](w.t, w.do(post, "/v2/keys", `{"role":"run"}`))
			return w.do(del, "/v2/keys/"+made.ID, "").status
		},
		"GET /v2/join/tokens": call(get, "/v2/join/tokens", ""),
		"DELETE /v2/join/tokens/{id}": func() int {
			made := decodeAs[api.IssuedToken](w.t, w.do(post, "/v2/join/tokens", `{"role":"agent"}`))
			return w.do(del, "/v2/join/tokens/"+tokenID(w.t, made.Token), "").status
		},
		"POST /v2/join/tokens": call(post, "/v2/join/tokens", `{"role":"agent"}`),
		"POST /v2/join": func() int {
			made := decodeAs[api.IssuedToken](w.t, w.do(post, "/v2/join/tokens", `{"role":"agent"}`))
			return w.do(post, "/v2/join", fmt.Sprintf(`{"token":%q,"role":"agent","request":"r"}`, made.Token), "Authorization", "").status
		},
		"GET /v2/revocations":      call(get, "/v2/revocations", ""),
		"POST /v2/revocations":     call(post, "/v2/revocations", `{"node":"a1"}`),
		"GET /v2/overview":         call(get, "/v2/overview", ""),
		"POST /v2/dashboard/links": call(post, "/v2/dashboard/links", ""),
		"GET /v2/logs":             call(get, "/v2/logs?cid=c", ""),
		"GET /metrics":             call(get, "/metrics", ""),
		"GET /openapi.yaml":        call(get, "/openapi.yaml", ""),
		"GET /docs":                call(get, "/docs", ""),
		"GET /":                    call(get, "/", ""),
	}
	maps.Copy(calls, sandboxCallsOf(w))
	for _, v := range []string{"/v1.0/", "/v1.1/"} {
		body := `{"docker_image":"busybox:1","cmd":["true"]}`
		if v == "/v1.0/" {
			body = `{"docker_image":"busybox","tag":"1","cmd":["true"]}`
		}
		calls["POST "+v+"tasks"] = func() int { return max(call(post, v+"tasks", body)(), call(post, v+"tasks/", body)()) }
		for _, name := range []string{"_version", "_noop", "_health"} {
			calls["GET "+v+name] = call(get, v+name, "")
		}
	}
	return calls
}

func TestEveryOperationAnswersAsDescribed(t *testing.T) {
	d, err := described()
	if err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, keepingFiles(new(storetest.Memory)))
	calls := callsOf(w)
	w.runsV1()
	for _, name := range slices.Sorted(maps.Keys(d.operations)) {
		op, call := d.operations[name], calls[name]
		if call == nil {
			t.Errorf("%s is not tested here", name)
			continue
		}
		status := call()
		best := http.StatusNotImplemented
		for text := range op.responses {
			if text[0] <= '2' {
				best = 0
			}
		}
		if best == 0 && status >= 300 || best != 0 && status != best {
			t.Errorf("%s: got %d, want success", name, status)
		}
		if status == http.StatusSwitchingProtocols {
			continue
		}
		d.mu.Lock()
		for _, code := range []string{"200", "201", "202", "204", "501"} {
			if d.seen[name+" "+code] {
				status = 0
			}
		}
		d.mu.Unlock()
		if status != 0 {
			t.Errorf("%s: its answer was not checked against openapi.yaml", name)
		}
	}
	for name := range calls {
		if _, ok := d.operations[name]; !ok {
			t.Errorf("%s is tested but not documented", name)
		}
	}
}

// runsV1 plays the agent for API v1 tasks, whose requests wait for the end.
func (w *world) runsV1() {
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() {
		defer close(over)
		for ctx.Err() == nil {
			changed := w.Snapshot().WatchPending()
			for _, t := range slices.Collect(w.Snapshot().Pending()) {
				if t.API == task.V1 {
					w.finish(w.start(t.ID), exited(0))
				}
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	w.t.Cleanup(func() { cancel(); <-over })
}

// The service accepts every example request in openapi.yaml.
func TestExamplesAreAccepted(t *testing.T) {
	w := newSandboxWorld(t)
	id, _ := w.sandbox()
	names := strings.NewReplacer("{id}", string(id), "{name}", "c", "{pid}", "7")
	w.runsV1()
	var doc struct {
		Paths map[string]map[string]yaml.Node
	}
	if err := yaml.Unmarshal([]byte(api.OpenAPI()), &doc); err != nil {
		t.Fatal(err)
	}
	tried := 0
	for path, item := range doc.Paths {
		node := item["post"]
		var op struct {
			RequestBody struct {
				Content map[string]struct {
					Examples map[string]struct{ Value any }
				}
			} `yaml:"requestBody"`
		}
		if err := node.Decode(&op); node.Kind != 0 && err != nil {
			t.Fatal(err)
		}
		for name, example := range op.RequestBody.Content["application/json"].Examples {
			body, err := json.Marshal(example.Value)
			if err != nil {
				t.Fatal(err)
			}
			tried++
			if a := w.do(http.MethodPost, names.Replace(path), string(body)); a.status >= 300 {
				t.Errorf("example %s of %s: got %d %s", name, path, a.status, a.body)
			}
		}
	}
	if tried < 6 {
		t.Errorf("got %d examples, want at least 6", tried)
	}
}

func TestDocsShowEveryOperationWithItsRole(t *testing.T) {
	page := string(newWorld(t).do(http.MethodGet, "/docs", "", "Authorization", "").body)
	for _, rt := range new(resources).routes() {
		want := "Role: " + string(roleFor(rt))
		if rt.open {
			want = "Needs no key"
		}
		_, article, _ := strings.Cut(page, `data-call="`+documentedName(rt)+`"`)
		if article, _, _ = strings.Cut(article, "</article>"); !strings.Contains(article, want) {
			t.Errorf("the page of %s is missing, or does not say %q", documentedName(rt), want)
		}
	}
}
