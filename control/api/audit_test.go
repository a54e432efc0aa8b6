package api_test

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// refusedBurst is how many refused requests are logged and audited before some are left out.
const refusedBurst = 100

func auditedWorld(t *testing.T, argv bool) (*apitest.World, *apitest.Records) {
	var kept apitest.Records
	return apitest.NewWorld(t, func(c *apitest.Config) { c.Audit, c.Policy().AuditArgv = telemetry.NewAudit(&kept), argv }), &kept
}

func TestAuditSaysWhoDidWhatWithWhichOutcome(t *testing.T) {
	w, kept := auditedWorld(t, false)
	id := w.Submitted(`{"image":"busybox:1","command":["login","--password","hunter2"]}`)
	w.Do(http.MethodGet, "/v2/tasks", "") // reads are not recorded
	w.Do(http.MethodPost, "/v2/tasks/"+string(id)+"/cancel", "", "Authorization", apitest.Basic(apitest.Bob, "b-secret"))
	w.Do(http.MethodGet, "/v2/nodes", "", "Authorization", apitest.Basic(apitest.Alice, "wrong-secret"))
	list := kept.All(t, 3)
	if len(list) != 3 {
		t.Fatalf("got %d records %v, want 3", len(list), list)
	}
	made, refused, stranger := list[0], list[1], list[2]
	if made["who"] != apitest.Alice || made["from"] != "127.0.0.1" || made["action"] != "/v2/tasks" || made["method"] != "POST" ||
		made["status"] != 202.0 || made["task"] != string(id) || made["cid"] == nil || !strings.HasSuffix(made["image"].(string), "busybox:1") {
		t.Errorf("got %v, want a record of the submitted task", made)
	}
	if refused["who"] != apitest.Bob || refused["status"] != 404.0 || refused["code"] != "not_found" || refused["path"] != "/v2/tasks/"+string(id)+"/cancel" {
		t.Errorf("got %v, want a record of bob's refused request", refused)
	}
	if stranger["who"] != "" || stranger["status"] != 401.0 || stranger["code"] != "unauthorized" {
		t.Errorf("got %v, want a record without a key", stranger)
	}
	for _, secret := range []string{"hunter2", "secret"} {
		if strings.Contains(kept.Buf.String(), secret) {
			t.Errorf("the audit stream contains %q: %s", secret, &kept.Buf)
		}
	}
}

func TestAuditRecordsNewKeysAndTokens(t *testing.T) {
	w, kept := auditedWorld(t, false)
	k := apitest.DecodeAs[api.Key](t, w.Do(http.MethodPost, "/v2/keys", `{"role":"operate"}`))
	w.Do(http.MethodPost, "/v2/keys", `{"role":"admin"}`, "Authorization", apitest.Basic(apitest.Alice, "a-secret"))
	w.Do(http.MethodPost, "/v2/join/tokens", `{"role":"agent"}`)
	w.Do(http.MethodPost, "/v2/revocations", `{"node":"a1"}`)
	list := kept.All(t, 4)
	for i, want := range []map[string]any{
		{"who": apitest.Root, "status": 201.0, "action": "/v2/keys", "key": k.ID, "role": "operate"},
		{"who": apitest.Alice, "status": 403.0, "action": "/v2/keys", "code": "forbidden"},
		{"who": apitest.Root, "status": 201.0, "action": "/v2/join/tokens", "role": "agent"},
		{"who": apitest.Root, "status": 201.0, "action": "/v2/revocations", "node": "a1"},
	} {
		for name, value := range want {
			if list[i][name] != value {
				t.Errorf("record %d: got %v, want %s %v", i, list[i], name, value)
			}
		}
	}
	kept.Mu.Lock()
	defer kept.Mu.Unlock()
	for _, secret := range []string{k.Secret, "ecsjoin1"} {
		if strings.Contains(kept.Buf.String(), secret) {
			t.Errorf("the audit stream contains %q: %s", secret, &kept.Buf)
		}
	}
}

func TestAuditHashesCommandLines(t *testing.T) {
	w, kept := auditedWorld(t, false)
	w.Submitted(`{"image":"busybox:1","command":["a","b"]}`)
	w.Submitted(`{"image":"busybox:2","command":["a","b"]}`)
	w.Submitted(`{"image":"busybox:1","command":["a b"]}`)
	list := kept.All(t, 3)
	first, again, other := list[0]["argv_hash"], list[1]["argv_hash"], list[2]["argv_hash"]
	if first == nil || first != again || first == other || list[0]["argv"] != nil {
		t.Errorf("got hashes %v %v %v, want only the first two equal", first, again, other)
	}
	w, kept = auditedWorld(t, true)
	w.Submitted(`{"image":"busybox:1","command":["a","b"]}`)
	if got := kept.All(t, 1)[0]; got["argv_hash"] != nil || len(got["argv"].([]any)) != 2 {
		t.Errorf("got %v, want the command line", got)
	}
}

// Requests that take long are recorded when they have an effect, not only when they end.
func TestLongRequestsAreAuditedWhenTheyStart(t *testing.T) {
	w, kept := auditedWorld(t, false)
	over := make(chan struct{})
	go func() {
		defer close(over)
		_, _ = w.Try(http.MethodPost, "/v2/tasks?wait=1m", `{"image":"busybox:1"}`)
		_, _ = w.Try(http.MethodPost, "/v1.1/tasks", `{"docker_image":"busybox:1","cmd":["true"]}`)
	}()
	next := func() task.ID {
		var id task.ID
		apitest.Eventually(t, "a pending task", func() bool {
			for t := range w.Snapshot().Pending() {
				id = t.ID
			}
			return id != ""
		})
		return id
	}
	for i, action := range []string{"/v2/tasks", "/v1.1/tasks"} {
		id := next()
		list := kept.All(t, 2*i+1)
		begun := list[2*i]
		if begun["msg"] != "begun" || begun["who"] != apitest.Alice || begun["action"] != action || begun["task"] != string(id) || begun["image"] == nil || begun["status"] != nil {
			t.Errorf("got %v while the task runs", begun)
		}
		w.Finish(w.Start(id), apitest.Exited(0))
		if ended := kept.All(t, 2*i+2)[2*i+1]; ended["msg"] != "request" || ended["task"] != string(id) || ended["status"] == nil {
			t.Errorf("got %v after the task has ended", ended)
		}
	}
	<-over
	id := w.Submitted(`{"image":"busybox:1","open_stdin":true}`)
	c := w.Attach(id, "")
	if list := kept.All(t, 6); list[5]["msg"] != "begun" || list[5]["action"] != "/v2/tasks/:id/attach" {
		t.Errorf("got %v while a client is attached", list[5])
	}
	_ = c.Conn.CloseNow()
	kept.All(t, 7)
}

// Many requests without a valid key must not suppress the record of a refused request
// with a key. The number of records left out must be written, also at shutdown.
func TestUnauthenticatedRequestsDoNotHideRefusalsOfKeys(t *testing.T) {
	w, kept := auditedWorld(t, false)
	const flood = 3 * refusedBurst
	for range flood {
		w.Do(http.MethodGet, "/v2/nodes", "", "Authorization", "")
	}
	w.Do(http.MethodPost, "/v2/keys", `{"role":"admin"}`, "Authorization", apitest.Basic(apitest.Alice, "a-secret"))
	var others, left, known int
	apitest.Eventually(t, "a record or a count of every refused request", func() bool {
		w.Handler.Close()
		others, left, known = 0, 0, 0
		for _, m := range kept.All(t, 1) {
			n, _ := m["left_out"].(float64)
			left += int(n)
			switch {
			case m["who"] == "":
				others++
			case m["who"] == apitest.Alice && m["status"] == 403.0:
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
	w.Do(http.MethodPost, "/v2/revocations", `{"node":"nobody"}`)
	w.Unmade = &task.Error{Code: task.CodeTooMany, Message: "no room"}
	w.Do(http.MethodPost, "/v2/keys", `{"role":"admin"}`)
	w.Do(http.MethodPost, "/v2/join/tokens", `{"role":"control"}`)
	for i, want := range []map[string]any{
		{"status": 404.0, "node": "nobody"}, {"status": 409.0, "role": "admin"}, {"status": 409.0, "role": "control"},
	} {
		for name, value := range want {
			if got := kept.All(t, 3)[i]; got[name] != value {
				t.Errorf("record %d: got %v, want %s %v", i, got, name, value)
			}
		}
	}
}

func TestUnauthenticatedRequestsDoNotFillTheAuditStream(t *testing.T) {
	w, kept := auditedWorld(t, false)
	for range 3 * refusedBurst {
		w.Do(http.MethodGet, "/v2/nodes", "", "Authorization", "")
	}
	w.Submitted(`{"image":"busybox:1","command":["a"]}`)
	apitest.Eventually(t, "the last record", func() bool {
		list := kept.All(t, refusedBurst)
		return list[len(list)-1]["who"] == apitest.Alice
	})
	if n := len(kept.All(t, refusedBurst)); n > 2*refusedBurst {
		t.Errorf("got %d records for %d requests without a key", n, 3*refusedBurst)
	}
}

// A stream is refused with the status 200. Callers without a token must still be unable to fill the disk with log lines.
func TestRefusedStreamsAreSampledInTheLog(t *testing.T) {
	ring := telemetry.NewRing(io.Discard, 0)
	w := &apitest.E2BWorld{World: apitest.NewWorld(t, func(c *apitest.Config) { c.Log = telemetry.NewLogger(ring, slog.LevelInfo) })}
	for range 2 * refusedBurst {
		w.Want(200, "unauthenticated", "POST", "/process.Process/Start", "\x00\x00\x00\x00\x02{}",
			"Content-Type", "application/connect+json", "E2b-Sandbox-Id", "none", "X-Access-Token", "wrong")
	}
	if lines := len(ring.Lines("")); lines < refusedBurst-1 || lines > refusedBurst*3/2 {
		t.Errorf("got %d lines, want about %d", lines, refusedBurst)
	}
}
