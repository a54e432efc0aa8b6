package api

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"

	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// records is an audit stream for tests.
type records struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (r *records) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.buf.Write(p)
}

// all returns all records as soon as there are at least n.
func (r *records) all(t *testing.T, n int) []map[string]any {
	t.Helper()
	var list []map[string]any
	eventually(t, "audit records", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		list = nil
		for line := range strings.Lines(r.buf.String()) {
			var m map[string]any
			if err := json.Unmarshal([]byte(line), &m); err != nil {
				t.Fatalf("record %q: %v", line, err)
			}
			list = append(list, m)
		}
		return len(list) >= n
	})
	return list
}

func auditedWorld(t *testing.T, argv bool) (*world, *records) {
	var kept records
	return newWorld(t, func(c *Config) { c.Audit, c.Policy().AuditArgv = telemetry.NewAudit(&kept), argv }), &kept
}

func TestAuditSaysWhoDidWhatWithWhichOutcome(t *testing.T) {
	w, kept := auditedWorld(t, false)
	id := w.submitted(`{"image":"busybox:1","command":["login","--password","hunter2"]}`)
	w.do(http.MethodGet, "/v2/tasks", "") // reads are not recorded
	w.do(http.MethodPost, "/v2/tasks/"+string(id)+"/cancel", "", "Authorization", basic(bob, "b-secret"))
	w.do(http.MethodGet, "/v2/nodes", "", "Authorization", basic(alice, "wrong-secret"))
	list := kept.all(t, 3)
	if len(list) != 3 {
		t.Fatalf("got %d records %v, want 3", len(list), list)
	}
	made, refused, stranger := list[0], list[1], list[2]
	if made["who"] != alice || made["from"] != "127.0.0.1" || made["action"] != "/v2/tasks" || made["method"] != "POST" ||
		made["status"] != 202.0 || made["task"] != string(id) || made["cid"] == nil || !strings.HasSuffix(made["image"].(string), "busybox:1") {
		t.Errorf("got %v, want a record of the submitted task", made)
	}
	if refused["who"] != bob || refused["status"] != 404.0 || refused["code"] != "not_found" || refused["path"] != "/v2/tasks/"+string(id)+"/cancel" {
		t.Errorf("got %v, want a record of bob's refused request", refused)
	}
	if stranger["who"] != "" || stranger["status"] != 401.0 || stranger["code"] != "unauthorized" {
		t.Errorf("got %v, want a record without a key", stranger)
	}
	for _, secret := range []string{"hunter2", "secret"} {
		if strings.Contains(kept.buf.String(), secret) {
			t.Errorf("the audit stream contains %q: %s", secret, &kept.buf)
		}
	}
}

func TestAuditRecordsNewKeysAndTokens(t *testing.T) {
	w, kept := auditedWorld(t, false)
	k := decodeAs[api.Key](t, w.do(http.MethodPost, "/v2/keys", `{"role":"operate"}`))
	w.do(http.MethodPost, "/v2/keys", `{"role":"admin"}`, "Authorization", basic(alice, "a-secret"))
	w.do(http.MethodPost, "/v2/join/tokens", `{"role":"agent"}`)
	w.do(http.MethodPost, "/v2/revocations", `{"node":"a1"}`)
	list := kept.all(t, 4)
	for i, want := range []map[string]any{
		{"who": root, "status": 201.0, "action": "/v2/keys", "key": k.ID, "role": "operate"},
		{"who": alice, "status": 403.0, "action": "/v2/keys", "code": "forbidden"},
		{"who": root, "status": 201.0, "action": "/v2/join/tokens", "role": "agent"},
		{"who": root, "status": 201.0, "action": "/v2/revocations", "node": "a1"},
	} {
		for name, value := range want {
			if list[i][name] != value {
				t.Errorf("record %d: got %v, want %s %v", i, list[i], name, value)
			}
		}
	}
	kept.mu.Lock()
	defer kept.mu.Unlock()
	for _, secret := range []string{k.Secret, "ecsjoin1"} {
		if strings.Contains(kept.buf.String(), secret) {
			t.Errorf("the audit stream contains %q: %s", secret, &kept.buf)
		}
	}
}

func TestAuditHashesCommandLines(t *testing.T) {
	w, kept := auditedWorld(t, false)
	w.submitted(`{"image":"busybox:1","command":["a","b"]}`)
	w.submitted(`{"image":"busybox:2","command":["a","b"]}`)
	w.submitted(`{"image":"busybox:1","command":["a b"]}`)
	list := kept.all(t, 3)
	first, again, other := list[0]["argv_hash"], list[1]["argv_hash"], list[2]["argv_hash"]
	if first == nil || first != again || first == other || list[0]["argv"] != nil {
		t.Errorf("got hashes %v %v %v, want only the first two equal", first, again, other)
	}
	w, kept = auditedWorld(t, true)
	w.submitted(`{"image":"busybox:1","command":["a","b"]}`)
	if got := kept.all(t, 1)[0]; got["argv_hash"] != nil || len(got["argv"].([]any)) != 2 {
		t.Errorf("got %v, want the command line", got)
	}
}

// Requests that take long are recorded when they have an effect, not only when they end.
func TestLongRequestsAreAuditedWhenTheyStart(t *testing.T) {
	w, kept := auditedWorld(t, false)
	over := make(chan struct{})
	go func() {
		defer close(over)
		_, _ = w.try(http.MethodPost, "/v2/tasks?wait=1m", `{"image":"busybox:1"}`)
		_, _ = w.try(http.MethodPost, "/v1.1/tasks", `{"docker_image":"busybox:1","cmd":["true"]}`)
	}()
	next := func() task.ID {
		var id task.ID
		eventually(t, "a pending task", func() bool {
			for t := range w.Snapshot().Pending() {
				id = t.ID
			}
			return id != ""
		})
		return id
	}
	for i, action := range []string{"/v2/tasks", "/v1.1/tasks"} {
		id := next()
		list := kept.all(t, 2*i+1)
		begun := list[2*i]
		if begun["msg"] != "begun" || begun["who"] != alice || begun["action"] != action || begun["task"] != string(id) || begun["image"] == nil || begun["status"] != nil {
			t.Errorf("got %v while the task runs", begun)
		}
		w.finish(w.start(id), exited(0))
		if ended := kept.all(t, 2*i+2)[2*i+1]; ended["msg"] != "request" || ended["task"] != string(id) || ended["status"] == nil {
			t.Errorf("got %v after the task has ended", ended)
		}
	}
	<-over
	id := w.submitted(`{"image":"busybox:1","open_stdin":true}`)
	c := w.attach(id, "")
	if list := kept.all(t, 6); list[5]["msg"] != "begun" || list[5]["action"] != "/v2/tasks/:id/attach" {
		t.Errorf("got %v while a client is attached", list[5])
	}
	_ = c.conn.CloseNow()
	kept.all(t, 7)
}

// Many requests without a valid key must not suppress the record of a refused request
// with a key. The number of records left out must be written, also at shutdown.
func TestUnauthenticatedRequestsDoNotHideRefusalsOfKeys(t *testing.T) {
	w, kept := auditedWorld(t, false)
	const flood = 3 * refusedBurst
	for range flood {
		w.do(http.MethodGet, "/v2/nodes", "", "Authorization", "")
	}
	w.do(http.MethodPost, "/v2/keys", `{"role":"admin"}`, "Authorization", basic(alice, "a-secret"))
	var others, left, known int
	eventually(t, "a record or a count of every refused request", func() bool {
		w.handler.Close()
		others, left, known = 0, 0, 0
		for _, m := range kept.all(t, 1) {
			n, _ := m["left_out"].(float64)
			left += int(n)
			switch {
			case m["who"] == "":
				others++
			case m["who"] == alice && m["status"] == 403.0:
				known++
			}
		}
		return others+left == flood && known == 1
	})
	if left == 0 {
		t.Errorf("got a record for each of %d refused requests, want most left out", flood)
	}
}

func TestAuditSaysWhatWasAskedForAlsoWhereThatFails(t *testing.T) {
	w, kept := auditedWorld(t, false)
	w.do(http.MethodPost, "/v2/revocations", `{"node":"nobody"}`)
	w.unmade = &task.Error{Code: task.CodeTooMany, Message: "no room"}
	w.do(http.MethodPost, "/v2/keys", `{"role":"admin"}`)
	w.do(http.MethodPost, "/v2/join/tokens", `{"role":"control"}`)
	for i, want := range []map[string]any{
		{"status": 404.0, "node": "nobody"}, {"status": 409.0, "role": "admin"}, {"status": 409.0, "role": "control"},
	} {
		for name, value := range want {
			if got := kept.all(t, 3)[i]; got[name] != value {
				t.Errorf("record %d: got %v, want %s %v", i, got, name, value)
			}
		}
	}
}

func TestUnauthenticatedRequestsDoNotFillTheAuditStream(t *testing.T) {
	w, kept := auditedWorld(t, false)
	for range 3 * refusedBurst {
		w.do(http.MethodGet, "/v2/nodes", "", "Authorization", "")
	}
	w.submitted(`{"image":"busybox:1","command":["a"]}`)
	eventually(t, "the last record", func() bool {
		list := kept.all(t, refusedBurst)
		return list[len(list)-1]["who"] == alice
	})
	if n := len(kept.all(t, refusedBurst)); n > 2*refusedBurst {
		t.Errorf("got %d records for %d requests without a key", n, 3*refusedBurst)
	}
}
