package v1_test

import (
	"bytes"
	"encoding/base64"
	"math/rand"
	"net/http"
	"strings"
	"testing"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestV1AnswersExitCodeAndOutput(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Runs(func(id task.ID) task.Result {
		w.Print(id, api.Stdout, "out\n", true)
		w.Print(id, api.Stderr, "\x00\xff", true)
		return apitest.Exited(7)
	})
	for path, body := range map[string]string{"/v1.1/tasks": apitest.BodyV1(""), "/v1.1/tasks/": apitest.BodyV1(`,"creds":{"username":"u","password":"p","email":"e"}`),
		"/v1.0/tasks": `{"docker_image":"xubuntu","tag":"latest","cmd":["date"]}`, "/v1.0/tasks/": `{"docker_image":"localhost:5000/a","tag":"1","cmd":["date"]}`} {
		a := w.Do(http.MethodPost, path, body)
		if want := `{"exitCode":7,"stdout":"b3V0Cg==","stderr":"AP8="}` + "\n"; a.Status != http.StatusCreated || string(a.Body) != want {
			t.Errorf("%s: got %d %s, want 201 %s", path, a.Status, a.Body, want)
		}
		if a.Header.Get(api.HeaderTruncated) != "" || !strings.Contains(a.Header.Get("Server-Timing"), "total;dur=") {
			t.Errorf("%s: got header %v", path, a.Header)
		}
		s := w.Snapshot().Task(task.ID(strings.TrimPrefix(a.Header.Get("Location"), "/v2/tasks/"))).Spec
		if !s.DefaultCaps || s.Network != task.NetworkEgress || s.Resources.Memory != task.DefaultV1Memory || s.MaxOutput != task.DefaultMaxOutput || s.Timeouts.Queue != task.DefaultQueueWaiting {
			t.Errorf("%s: got spec %+v, want the defaults of API v1", path, s)
		}
	}
}

func TestV1TellsEveryOutcome(t *testing.T) {
	for _, tc := range []struct {
		result task.Result
		creds  bool
		status int
		code   string
		later  bool
	}{
		{task.Result{Outcome: task.OOMKilled, HasExit: true, ExitCode: 137}, false, 201, "", false},
		{task.Result{Outcome: task.OOMKilled}, false, 201, "", false},
		{task.Result{Outcome: task.ImageNotFound, Reason: "no such image"}, false, 404, api.OutcomeImageNotFound, false},
		{task.Result{Outcome: task.ImageDenied, Reason: "401 from the registry"}, false, 404, api.OutcomeImageNotFound, false},
		{task.Result{Outcome: task.ImageDenied, Reason: "401 from the registry"}, true, 403, api.OutcomeImageDenied, false},
		{task.Result{Outcome: task.ImageUnavailable}, false, 502, api.OutcomeImageUnavailable, false},
		{task.Result{Outcome: task.ImageInvalid}, false, 422, api.OutcomeImageInvalid, false},
		{task.Result{Outcome: task.PullTimedOut}, false, 504, api.OutcomePullTimedOut, false},
		{task.Result{Outcome: task.TimedOut}, false, 504, api.OutcomeTimedOut, false},
		{task.Result{Outcome: task.DeadlineExceeded}, false, 504, api.OutcomeDeadlineExceeded, false},
		{task.Result{Outcome: task.StartFailed, Reason: "no such command"}, false, 422, api.OutcomeStartFailed, false},
		{task.Result{Outcome: task.Cancelled}, false, 409, api.OutcomeCancelled, false},
		{task.Result{Outcome: task.QueueExpired}, false, 503, api.OutcomeQueueExpired, true},
		{task.Result{Outcome: task.NodeLost}, false, 503, api.OutcomeNodeLost, true},
		{task.Result{Outcome: task.Interrupted}, false, 503, api.OutcomeInterrupted, true},
	} {
		w := apitest.NewWorld(t)
		a := w.AnswerV1(tc.result, tc.creds)
		if tc.status == http.StatusCreated {
			if got := apitest.DecodeAs[api.TaskResultV1](t, a); a.Status != 201 || got.ExitCode != 137 {
				t.Errorf("%s: got %d %s, want 201 with 137", tc.result.Outcome, a.Status, a.Body)
			}
			continue
		}
		p := w.Problem(a, tc.status, api.Code(tc.code))
		if later := a.Header.Get("Retry-After") != ""; later != tc.later || p.Task == "" || !strings.Contains(p.Detail, tc.result.Reason) {
			t.Errorf("%s: got %+v, Retry-After %v, want %v", tc.result.Outcome, p, later, tc.later)
		}
	}
}

func TestV1StreamsLargeOutput(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.OutputBudget = 1 })
	out := make([]byte, 2<<20+1)
	rand.New(rand.NewSource(1)).Read(out)
	w.Runs(func(id task.ID) task.Result {
		w.Print(id, api.Stdout, string(out), true)
		w.Print(id, api.Stderr, strings.Repeat("e", task.HeadBytes), true)
		return apitest.Exited(0)
	})
	a := w.Do(http.MethodPost, "/v1.1/tasks", apitest.BodyV1(""))
	got := apitest.DecodeAs[api.TaskResultV1](t, a)
	if data, err := base64.StdEncoding.DecodeString(got.Stdout); err != nil || !bytes.Equal(data, out) {
		t.Errorf("got %d bytes, %v, want the %d that were printed", len(data), err, len(out))
	}
	if data, _ := base64.StdEncoding.DecodeString(got.Stderr); len(data) != task.HeadBytes {
		t.Errorf("got %d bytes of stderr", len(data))
	}
}

func TestV1NeverReturnsIncompleteOutput(t *testing.T) {
	w := apitest.NewWorld(t)
	big := strings.Repeat("x", 50_000)
	lose := func(id task.ID) {
		b := w.Stream(id, api.Stdout)
		w.Mu.Lock()
		b.Err = &task.Error{Code: task.CodeOutputLost, Message: "the node is gone"}
		w.Mu.Unlock()
	}
	w.Runs(func(id task.ID) task.Result {
		w.Print(id, api.Stdout, big, true)
		defer lose(id)
		return apitest.Exited(0)
	})
	// The output is lost before the answer starts.
	a, err := w.Try(http.MethodPost, "/v1.1/tasks", apitest.BodyV1(""), api.HeaderIdempotencyKey, "k")
	if err == nil && a.Status == http.StatusCreated {
		// The task was answered before its output was lost, so request it again.
		a, err = w.Try(http.MethodPost, "/v1.1/tasks", apitest.BodyV1(""), api.HeaderIdempotencyKey, "k")
	}
	if err != nil {
		t.Fatal(err)
	}
	p := w.Problem(a, http.StatusGone, api.CodeOutputLost)
	if p.Lost == nil || p.Lost.Bytes != 50_000 || p.Lost.Stream != api.Stdout || len(p.Lost.SHA256) != 64 {
		t.Errorf("got %+v, want size and hash", p)
	}
	// The stored output has been replaced, so the hash is wrong. The connection must
	// break instead of ending normally.
	id := task.ID(p.Task)
	b := w.Stream(id, api.Stdout)
	w.Mu.Lock()
	b.Err, b.Data = nil, []byte(strings.Repeat("y", 50_000))
	w.Mu.Unlock()
	if a, err := w.Try(http.MethodPost, "/v1.1/tasks", apitest.BodyV1(""), api.HeaderIdempotencyKey, "k"); err == nil {
		t.Errorf("got a clean answer of %d bytes with the wrong content", len(a.Body))
	}
}

func TestV1AdvisesNoIdempotencyKeyThatWasNotSent(t *testing.T) {
	const advice = "repeat it with the same Idempotency-Key"
	w := apitest.NewWorld(t)
	w.Refuse = &task.Error{Code: task.CodeUnknown, Message: advice}
	w.ProblemSays(w.Do(http.MethodPost, "/v1.1/tasks", apitest.BodyV1(""), api.HeaderIdempotencyKey, "k"), http.StatusServiceUnavailable, api.CodeUnknown, advice)
	w.ProblemSays(w.Do(http.MethodPost, "/v1.1/tasks", apitest.BodyV1("")), http.StatusServiceUnavailable, api.CodeUnknown, "check that before you repeat it")
}

// A request of API v1 can choose neither its network nor its capabilities.
func TestTasksOfV1KeepTheCeilings(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	w.RunsV1()
	ann := key(access.Key{ID: "ann", Ceilings: access.Ceilings{Memory: 64 << 20, MilliCPU: 100, Networks: []string{"none"}, Capabilities: []string{}}})
	if a := w.Do(http.MethodPost, "/v1.1/tasks", `{"docker_image":"busybox:1","cmd":["true"]}`, ann...); a.Status != http.StatusCreated {
		t.Errorf("got %d %s", a.Status, a.Body)
	}
}

func TestBadV1BodiesAreRefused(t *testing.T) {
	const v11, v10 = "/v1.1/tasks", "/v1.0/tasks"
	apitest.CheckBad(t, []apitest.BadRequest{
		{"no tag", v11, `{"docker_image":"busybox","cmd":["x"]}`, 400, api.CodeImageRef, "/docker_image"},
		{"image id", v11, `{"docker_image":"6","cmd":["x"]}`, 400, api.CodeImageRef, "/docker_image"},
		{"no image", v11, `{"cmd":["x"]}`, 400, api.CodeInvalidTask, "/docker_image"},
		{"no cmd", v11, `{"docker_image":"busybox:1"}`, 400, api.CodeInvalidTask, "/cmd"},
		{"null cmd", v11, `{"docker_image":"busybox:1","cmd":null}`, 400, api.CodeInvalidTask, "/cmd"},
		{"empty cmd", v11, `{"docker_image":"busybox:1","cmd":[]}`, 400, api.CodeInvalidTask, "/cmd"},
		{"empty word", v11, `{"docker_image":"busybox:1","cmd":[""]}`, 400, api.CodeInvalidTask, "/cmd/0"},
		{"a number in cmd", v11, `{"docker_image":"busybox:1","cmd":[1]}`, 400, api.CodeInvalidTask, "/cmd/0"},
		{"cmd a string", v11, `{"docker_image":"busybox:1","cmd":"x"}`, 400, api.CodeInvalidTask, "/cmd"},
		{"unknown member", v11, apitest.BodyV1(`,"tag":"1"`), 400, api.CodeInvalidTask, "/tag"},
		{"credentials", v11, apitest.BodyV1(`,"creds":{"username":"","email":"e","other":1}`), 400, api.CodeInvalidTask, "/creds/username /creds/password /creds/other"},
		{"bad JSON", v11, `{"docker_image"`, 400, api.CodeBadRequest, "/docker_image"},
		{"body beyond 5 KiB", v11, `{"docker_image":"busybox:1","cmd":["` + strings.Repeat("x", 6000) + `"]}`, 413, api.CodeTooLarge, ""},
		{"v1.0 without its tag", v10, `{"docker_image":"busybox","cmd":["x"]}`, 400, api.CodeInvalidTask, "/tag"},
		{"v1.0 with two tags", v10, `{"docker_image":"busybox:1","tag":"1","cmd":["x"]}`, 400, api.CodeImageRef, "/docker_image"},
		{"v1.0 with a bad tag", v10, `{"docker_image":"busybox","tag":"a b","cmd":["x"]}`, 400, api.CodeImageRef, "/tag"},
		{"v1.0 with an empty tag", v10, `{"docker_image":"busybox","tag":"","cmd":["x"]}`, 400, api.CodeImageRef, "/tag"},
		{"v1.0 with a digest for a tag", v10, `{"docker_image":"busybox","tag":"1@sha256:` + strings.Repeat("0123456789abcdef", 4) + `","cmd":["x"]}`, 400, api.CodeImageRef, "/tag"},
		{"v1.0 with a hash", v10, `{"docker_image":"sha256","tag":"69f0","cmd":["x"]}`, 400, api.CodeImageRef, "/docker_image"},
	})
}

func TestTasksOfV1KeepTheCeilingOnResults(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	ann := key(access.Key{ID: "ann", Ceilings: access.Ceilings{Result: 1024}})
	w.Runs(func(id task.ID) task.Result {
		w.Print(id, api.Stdout, strings.Repeat("x", 2000), true)
		return apitest.Exited(0)
	})
	a := w.Do(http.MethodPost, "/v1.1/tasks", `{"docker_image":"busybox:1","cmd":["true"]}`, ann...)
	if a.Status != http.StatusCreated || a.Header.Get(api.HeaderTruncated) != "stdout=2000" {
		t.Errorf("got %d %v, want truncated output", a.Status, a.Header)
	}
}
