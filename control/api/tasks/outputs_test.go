package tasks_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestOutputsAreServedInRanges(t *testing.T) {
	w := apitest.NewWorld(t)
	content := strings.Repeat("not really a tar", 5000)
	sum := sha256.Sum256([]byte(content))
	for _, r := range []task.Result{apitest.Exited(0), apitest.Exited(3), {Outcome: task.TimedOut}, {Outcome: task.OOMKilled}, {Outcome: task.Cancelled}} {
		id := w.Left(content, r)
		got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+id, ""))
		want := &api.Outputs{Bytes: int64(len(content)), Entries: 7, SHA256: hex.EncodeToString(sum[:]), Missing: []string{"/none"}}
		if !reflect.DeepEqual(got.Outputs, want) || !slices.Equal(got.Spec.Outputs, []string{"/out", "/none", "/var/log"}) {
			t.Errorf("%s: got %+v of %q, want %+v", r.Outcome, got.Outputs, got.Spec.Outputs, want)
		}
		path := "/v2/tasks/" + id + "/outputs"
		a := w.Do(http.MethodGet, path, "")
		if a.Status != http.StatusOK || string(a.Body) != content || a.Header.Get("Content-Type") != "application/x-tar" ||
			a.Header.Get(api.HeaderSHA256) != want.SHA256 || a.Header.Get("Content-Length") != fmt.Sprint(len(content)) || a.Header.Get(api.HeaderTruncated) != "" {
			t.Errorf("%s: got %d, %d bytes, %v", r.Outcome, a.Status, len(a.Body), a.Header)
		}
		a = w.Do(http.MethodGet, path, "", "Range", "bytes=70000-70009")
		if a.Status != http.StatusPartialContent || string(a.Body) != content[70000:70010] || a.Header.Get("Content-Type") != "application/x-tar" {
			t.Errorf("range: got %d %q %v", a.Status, a.Body, a.Header)
		}
		w.Problem(w.Do(http.MethodGet, path, "", "Range", "bytes=80000-"), http.StatusRequestedRangeNotSatisfiable, api.CodeRange)
		if a := w.Do(http.MethodHead, path, ""); a.Status != http.StatusOK || a.Header.Get("Content-Length") != fmt.Sprint(len(content)) {
			t.Errorf("HEAD: got %d %v", a.Status, a.Header)
		}
		w.Problem(w.Do(http.MethodGet, path+"?stream=stdout", ""), http.StatusBadRequest, api.CodeBadRequest)
		w.Problem(w.Do(http.MethodGet, path, "", "Authorization", apitest.Basic(apitest.Bob, "b-secret")), http.StatusNotFound, api.CodeNotFound)
	}
}

func TestOutputsThatAreNotThereSayWhy(t *testing.T) {
	w := apitest.NewWorld(t)
	get := func(id task.ID) apitest.Answer { return w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/outputs", "") }
	w.Problem(get("nosuchtask"), http.StatusNotFound, api.CodeNotFound)
	w.Problem(get(w.Submitted(apitest.Hello)), http.StatusNotFound, api.CodeNoOutputs)

	id := w.Submitted(apitest.AsksForOutputs)
	w.Problem(get(id), http.StatusConflict, api.CodeNotFinished)
	attemptID := w.Start(id)
	w.Problem(get(id), http.StatusConflict, api.CodeNotFinished)
	r := apitest.Exited(0)
	r.Outputs = &task.Outputs{Lost: "the engine hung"}
	w.Finish(attemptID, r)
	if p := w.Problem(get(id), http.StatusGone, api.CodeOutputLost); !strings.Contains(p.Detail, "the engine hung") || p.Lost != nil {
		t.Errorf("got %+v, want the reason", p)
	}
	if got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id), "")); got.Outputs == nil || got.Outputs.Lost != "the engine hung" || got.Outcome != api.OutcomeExited {
		t.Errorf("got %s and %+v, want exited and the reason", got.Outcome, got.Outputs)
	}

	never := w.Submitted(apitest.AsksForOutputs)
	w.Apply(state.Stop{Task: never, Outcome: task.Cancelled})
	w.Problem(get(never), http.StatusNotFound, api.CodeNoOutputs)
	never = w.Submitted(apitest.AsksForOutputs)
	w.Finish(w.Start(never), task.Result{Outcome: task.StartFailed})
	w.Problem(get(never), http.StatusNotFound, api.CodeNoOutputs)

	gone := w.Submitted(`{"image":"busybox:1","outputs":["/out"],"delivery":"at_most_once"}`)
	w.Apply(state.LoseAttempt{AttemptID: w.Start(gone), Reason: "its node is gone"})
	w.Problem(get(gone), http.StatusGone, api.CodeOutputLost)
}

// This node has not received the end of the task yet, which another node already knows.
func TestOutputsOfWhatFinishedElsewhere(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.AsksForOutputs)
	attemptID := w.Start(id)
	w.Print(id, api.OutputsTar, "some", true)
	get := func() apitest.Answer { return w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/outputs", "") }
	w.Behind = true
	w.Problem(get(), http.StatusServiceUnavailable, api.CodeNoLeader)
	w.Behind = false
	w.OnSync = func() {
		r := apitest.Exited(0)
		r.Outputs = &task.Outputs{Bytes: 4, SHA256: sha256.Sum256([]byte("some"))}
		w.Finish(attemptID, r)
	}
	if a := get(); a.Status != http.StatusOK || string(a.Body) != "some" {
		t.Errorf("got %d %s, want the archive", a.Status, a.Body)
	}
	before := w.Syncs
	if a := get(); a.Status != http.StatusOK || w.Syncs != before {
		t.Errorf("got %d after %d more syncs, want none for a finished task", a.Status, w.Syncs-before)
	}
}

func TestOutputsOutOfReach(t *testing.T) {
	w := apitest.NewWorld(t)
	content := strings.Repeat("x", 20_000)
	id := w.Left(content, apitest.Exited(0))
	b := w.Stream(task.ID(id), api.OutputsTar)
	b.Err = &task.Error{Code: task.CodeOutputLost, Message: "its node is gone"}
	p := w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+"/outputs", ""), http.StatusGone, api.CodeOutputLost)
	sum := sha256.Sum256([]byte(content))
	if p.Lost == nil || p.Lost.Stream != api.OutputsTar || p.Lost.Kept != 20_000 || p.Lost.SHA256 != hex.EncodeToString(sum[:]) {
		t.Errorf("got %+v, want size and hash", p.Lost)
	}
	b.Err = errors.New("connection refused")
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+"/outputs", ""), http.StatusServiceUnavailable, api.CodeUnreachable)
}

func TestAnArchiveThatLacksFilesIsServedOnlyAsAPart(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.AsksForOutputs)
	attemptID := w.Start(id)
	w.Print(id, api.OutputsTar, "some", true)
	r := apitest.Exited(0)
	r.Outputs = &task.Outputs{Bytes: 4, SHA256: sha256.Sum256([]byte("some")), Truncated: true}
	w.Finish(attemptID, r)
	path := "/v2/tasks/" + string(id) + "/outputs"
	w.Problem(w.Do(http.MethodGet, path, ""), http.StatusConflict, api.CodeOutputTruncated)
	if a := w.Do(http.MethodGet, path, "", api.HeaderPartial, "true"); string(a.Body) != "some" || a.Header.Get(api.HeaderTruncated) != "outputs=4" {
		t.Errorf("got %q and %v, want the kept part and the header for truncated files", a.Body, a.Header)
	}
}
