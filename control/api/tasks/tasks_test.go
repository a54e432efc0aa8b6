package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/control/view"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestSubmitAnswersOnceCommitted(t *testing.T) {
	w := apitest.NewWorld(t)
	a := w.Do(http.MethodPost, "/v2/tasks", apitest.Hello)
	got := w.Task(a)
	if a.Status != http.StatusAccepted || got.State != api.StatePending || a.Header.Get("Location") != "/v2/tasks/"+got.ID || w.Snapshot().Task(task.ID(got.ID)) == nil {
		t.Errorf("got %d %s, want 202 with a pending task that is committed", a.Status, a.Body)
	}
	if got.Spec.Image != "busybox:1" || got.Spec.Timeouts.Queue != api.Duration(24*time.Hour) || got.Attempts == nil || got.Stdout != nil {
		t.Errorf("got %s, want the spec with its defaults and no output", a.Body)
	}
}

func TestWaitingSubmitAnswersWithTheResult(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Runs(func(id task.ID) task.Result {
		w.Print(id, api.Stdout, "hello\n", true)
		w.Print(id, api.Stderr, "\xff", true)
		return apitest.Exited(3)
	})
	a := w.Do(http.MethodPost, "/v2/tasks?wait=60s", apitest.Hello)
	got := w.Task(a)
	if a.Status != http.StatusOK || got.State != api.StateFinished || got.Outcome != api.OutcomeExited || got.ExitCode == nil || *got.ExitCode != 3 {
		t.Fatalf("got %d %s, want 200 with exit code 3", a.Status, a.Body)
	}
	if got.Stdout.Data != "hello\n" || got.Stdout.Encoding != api.EncodingUTF8 || got.Stdout.Bytes != 6 || got.Stdout.Truncated {
		t.Errorf("got stdout %+v", got.Stdout)
	}
	if data, err := got.Stderr.Content(); got.Stderr.Encoding != api.EncodingBase64 || string(data) != "\xff" || err != nil {
		t.Errorf("got stderr %+v, want the byte in base64", got.Stderr)
	}
	if got.Node != "a1" || got.Zone != "a" || len(got.Attempts) != 1 || got.Attempts[0].Outcome != api.OutcomeExited {
		t.Errorf("got node %s, zone %s, attempts %+v", got.Node, got.Zone, got.Attempts)
	}
	if got.Spec.Timeouts.Queue != api.Duration(time.Minute) {
		t.Errorf("got queue limit %s, want a minute for a waiting caller", got.Spec.Timeouts.Queue)
	}
	if got.Times == nil || *got.Times.Run != 30 || *got.Times.Total <= 0 || got.OverheadMS == nil || *got.Times.Transfer < 0 {
		t.Errorf("got times %s", a.Body)
	}
	list := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks", ""))
	if len(list.Tasks) != 1 || list.Tasks[0].Times == nil || *list.Tasks[0].Times.Run != 30 || list.Tasks[0].OverheadMS == nil {
		t.Errorf("got the list %+v, want the times of the task", list.Tasks)
	}
	timing := a.Header.Get("Server-Timing")
	for _, part := range []string{"accepted;dur=", "committed;dur=", "queued;dur=", "run;dur=30.000", "transfer;dur=", "answered;dur=", "total;dur="} {
		if !strings.Contains(timing, part) {
			t.Errorf("got Server-Timing %q, want %s in it", timing, part)
		}
	}
}

func TestWaitThatIsOverAnswersThePresentState(t *testing.T) {
	w := apitest.NewWorld(t)
	a := w.Do(http.MethodPost, "/v2/tasks?wait=20ms", apitest.Hello)
	got := w.Task(a)
	if a.Status != http.StatusAccepted || got.State != api.StatePending || got.WaitingBecause != "0 of 1 nodes can take it" || got.QueuePosition != 2 {
		t.Errorf("got %d %s, want 202 and the reason why the task waits", a.Status, a.Body)
	}
	w.Start(task.ID(got.ID))
	got = w.Task(w.Do(http.MethodGet, "/v2/tasks/"+got.ID+"?wait=20ms", ""))
	if got.State != api.StateRunning || got.WaitingBecause != "" || got.Node != "a1" {
		t.Errorf("got %+v, want the task running on a1 without a reason to wait", got)
	}
}

func TestMissingExplanationIsLeftOut(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	w.OnExplain = func(ctx context.Context) (string, int, error) { return "", 0, errors.New("no leader") }
	if a := w.Do(http.MethodGet, "/v2/tasks/"+string(id), ""); a.Status != http.StatusOK || w.Task(a).WaitingBecause != "" {
		t.Errorf("got %d %s, want the task without a reason", a.Status, a.Body)
	}
}

func TestWaiterWakesWhenTheTaskEnds(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	done := make(chan apitest.Answer, 1)
	go func() {
		a, err := w.Try(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=60s", "")
		if err != nil {
			t.Error(err)
		}
		done <- a
	}()
	attemptID := w.Start(id)
	w.Finish(attemptID, apitest.Exited(0))
	select {
	case a := <-done:
		if a.Status != http.StatusOK || w.Task(a).State != api.StateFinished {
			t.Errorf("got %d %s", a.Status, a.Body)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("got no answer after the task had ended")
	}
}

func TestCallerThatGoesAwayCancelsNothing(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, path := range []string{"/v2/tasks?wait=60s", "/v1.1/tasks"} {
		body := apitest.Hello
		if strings.HasPrefix(path, "/v1") {
			body = apitest.BodyV1("")
		}
		ctx, cancel := context.WithCancel(context.Background())
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.URL+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth(apitest.Alice, "a-secret")
		before := w.Snapshot().Counts().Pending
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			if resp, err := http.DefaultClient.Do(req); err == nil {
				resp.Body.Close()
			}
		}()
		apitest.Eventually(t, "the task to be submitted", func() bool { return w.Snapshot().Counts().Pending > before })
		cancel()
		<-ended
	}
	for tk := range w.Snapshot().Newest(0) {
		if tk.State != task.Pending || tk.StopAs != "" {
			t.Errorf("got %s %s, want the task still pending", tk.State, tk.StopAs)
		}
	}
}

func TestSameKeyIsTheSameTask(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Runs(func(id task.ID) task.Result {
		w.Print(id, api.Stdout, "of "+string(id), true)
		return apitest.Exited(0)
	})
	for _, tc := range []struct{ path, body, same, other string }{
		{"/v2/tasks?wait=60s", apitest.Hello, "{ \"command\":[\"echo\", \"hell\\u006f\"],\n \"image\":\"busybox:1\" }", `{"image":"busybox:2"}`},
		{"/v1.1/tasks", apitest.BodyV1(""), `{"cmd":["true"],"docker_image":"busybox:1"}`, `{"docker_image":"busybox:2","cmd":["true"]}`},
	} {
		key := "key of " + tc.path
		first := w.Do(http.MethodPost, tc.path, tc.body, api.HeaderIdempotencyKey, key)
		again := w.Do(http.MethodPost, tc.path, tc.same, api.HeaderIdempotencyKey, key)
		if first.Status != again.Status || first.Header.Get("Location") != again.Header.Get("Location") {
			t.Errorf("%s: got %d %s, then %d %s", tc.path, first.Status, first.Body, again.Status, again.Body)
		}
		if strings.HasPrefix(tc.path, "/v1") && string(first.Body) != string(again.Body) {
			t.Errorf("got %s, then %s", first.Body, again.Body)
		}
		p := w.Problem(w.Do(http.MethodPost, tc.path, tc.other, api.HeaderIdempotencyKey, key), http.StatusConflict, api.CodeKeyConflict)
		if earlier := first.Header.Get("Location"); "/v2/tasks/"+p.Task != earlier || !strings.Contains(p.Detail, p.Task) {
			t.Errorf("%s: got %+v, want it to name %s", tc.path, p, earlier)
		}
		if a := w.Do(http.MethodPost, tc.path, tc.body, api.HeaderIdempotencyKey, key, "Authorization", apitest.Basic(apitest.Bob, "b-secret")); a.Header.Get("Location") == first.Header.Get("Location") {
			t.Errorf("%s: bob got alice's task %s", tc.path, a.Body)
		}
	}
	for _, key := range []string{"", strings.Repeat("x", 256), "a\tb"} {
		p := w.Problem(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, api.HeaderIdempotencyKey, key), http.StatusBadRequest, api.CodeBadRequest)
		if len(p.Errors) != 1 || p.Errors[0].Parameter != api.HeaderIdempotencyKey {
			t.Errorf("%q: got %+v, want a fault that names the header", key, p.Errors)
		}
	}
}

func TestRefusalsOfTheClusterReachTheCaller(t *testing.T) {
	w := apitest.NewWorld(t)
	for code, status := range map[task.Code]int{task.CodeNoLeader: 503, task.CodeUnknown: 503, task.CodeQueueFull: 503, task.CodeUnschedulable: 422, task.CodeTooLarge: 413} {
		w.Refuse = &task.Error{Code: code, Message: "because"}
		if p := w.Problem(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, api.HeaderIdempotencyKey, "k"), status, api.Code(code)); p.Detail != "because" {
			t.Errorf("%s: got %+v, want the reason", code, p)
		}
	}
	// An API v1 caller can't change what its task needs, so it may try again.
	w.Refuse = &task.Error{Code: task.CodeUnschedulable, Message: "no node has egress"}
	a := w.Do(http.MethodPost, "/v1.1/tasks", apitest.BodyV1(""))
	if w.Problem(a, http.StatusServiceUnavailable, api.CodeUnschedulable); a.Header.Get("Retry-After") == "" {
		t.Error("got no Retry-After")
	}
	w.Refuse = fmt.Errorf("propose: %w", context.DeadlineExceeded)
	w.Problem(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello), http.StatusServiceUnavailable, api.CodeUnknown)
	w.Refuse = errors.New("a broken thing")
	if p := w.Problem(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello), http.StatusInternalServerError, api.CodeInternal); strings.Contains(p.Detail, "broken") {
		t.Errorf("got %q, want no internal details", p.Detail)
	}
}

// slowQueue has room for a caller after a time that depends on who asks and why.
type slowQueue struct{ full error }

func (q slowQueue) Refuse(string, string, int) error { return q.full }

func (slowQueue) RetryAfter(owner string, code task.Code) time.Duration {
	if code == task.CodeQuota {
		return 41500 * time.Millisecond
	}
	return time.Duration(len(owner)) * time.Minute
}

func TestRefusalsForLackOfRoomSayWhenThereIsSome(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Queue = slowQueue{} })
	for code, want := range map[task.Code]string{task.CodeQuota: "42", task.CodeQueueFull: "300", task.CodeNoLeader: "2"} {
		w.Refuse = &task.Error{Code: code, Message: "because"}
		for path, body := range map[string]string{"/v2/tasks": apitest.Hello, "/v1.1/tasks": apitest.BodyV1("")} {
			if got := w.Do(http.MethodPost, path, body).Header.Get("Retry-After"); got != want {
				t.Errorf("%s, %s: got Retry-After %s, want %s", path, code, got, want)
			}
		}
	}
	w.Refuse = nil
	if a := w.AnswerV1(task.Result{Outcome: task.QueueExpired}, false); a.Header.Get("Retry-After") != "300" {
		t.Errorf("a task that waited in vain: got Retry-After %s, want 300", a.Header.Get("Retry-After"))
	}
}

// quickQueue has room for every caller after a second.
type quickQueue struct{ slowQueue }

func (quickQueue) RetryAfter(string, task.Code) time.Duration { return time.Second }

func TestATaskThatWaitedInVainIsNotRepeatedAtOnce(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Queue = quickQueue{} })
	if got := w.AnswerV1(task.Result{Outcome: task.QueueExpired}, false).Header.Get("Retry-After"); got != "5" {
		t.Errorf("got Retry-After %s, want 5", got)
	}
}

func TestUnknownTaskIsAskedOfTheLeaderFirst(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/none", ""), http.StatusNotFound, api.CodeNotFound)
	if w.Syncs != 1 {
		t.Errorf("got %d syncs, want one before the answer 404", w.Syncs)
	}
	w.Behind = true
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/none", ""), http.StatusServiceUnavailable, api.CodeNoLeader)
}

// Another node may have accepted a cancellation that this one has not received yet.
func TestAReadSeesWhatWasWrittenElsewhere(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	path := "/v2/tasks/" + string(id)
	w.OnSync = func() { w.Apply(state.Stop{Task: id, Outcome: task.Cancelled}) }
	if got := w.Task(w.Do(http.MethodGet, path, "")); got.Outcome != string(task.Cancelled) {
		t.Errorf("got %s %s, want the task cancelled", got.State, got.Outcome)
	}
	w.Behind = true // a finished task can be read without the leader
	if a := w.Do(http.MethodGet, path, ""); a.Status != http.StatusOK {
		t.Errorf("got status %d for a finished task, want 200", a.Status)
	}
	id = w.Submitted(apitest.Hello)
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+string(id), ""), http.StatusServiceUnavailable, api.CodeNoLeader)
}

func TestTasksOfOthersAreNotThere(t *testing.T) {
	w := apitest.NewWorld(t)
	id := string(w.Submitted(apitest.Hello))
	asBob := []string{"Authorization", apitest.Basic(apitest.Bob, "b-secret")}
	for _, rt := range [][2]string{{"GET", ""}, {"GET", "/output"}, {"GET", "/events"}, {"POST", "/cancel"}} {
		syncs := w.Syncs
		theirs := w.Do(rt[0], "/v2/tasks/"+id+rt[1], "", asBob...)
		none := w.Do(rt[0], "/v2/tasks/none"+rt[1], "", asBob...)
		p, q := w.Problem(theirs, http.StatusNotFound, api.CodeNotFound), w.Problem(none, http.StatusNotFound, api.CodeNotFound)
		if p.Detail != q.Detail || p.Title != q.Title || w.Syncs != syncs+2 {
			t.Errorf("%s: got %+v and %+v after %d syncs, want the same for both", rt[1], p, q, w.Syncs-syncs)
		}
	}
	if list := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks", "", asBob...)); len(list.Tasks) != 0 {
		t.Errorf("bob lists %+v", list.Tasks)
	}
	if w.Snapshot().Task(task.ID(id)).StopAs != "" || w.Snapshot().Task(task.ID(id)).State != task.Pending {
		t.Error("bob cancelled alice's task")
	}
}

func TestCancelIsIdempotent(t *testing.T) {
	w := apitest.NewWorld(t)
	pending := string(w.Submitted(apitest.Hello))
	a := w.Do(http.MethodPost, "/v2/tasks/"+pending+"/cancel", "")
	if got := w.Task(a); a.Status != http.StatusOK || got.Outcome != api.OutcomeCancelled {
		t.Errorf("pending: got %d %s, want the task cancelled immediately", a.Status, a.Body)
	}
	running := w.Submitted(apitest.Hello)
	attemptID := w.Start(running)
	for range 2 {
		a = w.Do(http.MethodPost, "/v2/tasks/"+string(running)+"/cancel", "{}")
		if got := w.Task(a); a.Status != http.StatusAccepted || got.State != api.StateRunning || got.Stopping != api.OutcomeCancelled {
			t.Errorf("running: got %d %s, want 202 and that the task is stopping", a.Status, a.Body)
		}
	}
	w.Finish(attemptID, task.Result{Outcome: task.Cancelled})
	for _, path := range []string{"/cancel", "/cancel?wait=5s"} {
		a = w.Do(http.MethodPost, "/v2/tasks/"+string(running)+path, "")
		if got := w.Task(a); a.Status != http.StatusOK || got.Outcome != api.OutcomeCancelled {
			t.Errorf("finished: got %d %s, want the task unchanged", a.Status, a.Body)
		}
	}
	p := w.Problem(w.Do(http.MethodPost, "/v2/tasks/"+pending+"/cancel", `{"force":true}`), http.StatusBadRequest, api.CodeInvalidTask)
	if len(p.Errors) != 1 || p.Errors[0].Pointer != "/force" {
		t.Errorf("got %+v, want /force", p.Errors)
	}
	w.Problem(w.Do(http.MethodPost, "/v2/tasks/none/cancel", ""), http.StatusNotFound, api.CodeNotFound)
}

func TestCancelWithAnotherGrace(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(`{"image":"busybox:1","timeouts":{"grace":"30s"},"stop_signal":"int"}`)
	spec := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id), "")).Spec
	if grace := spec.Timeouts.Grace; grace == nil || time.Duration(*grace) != 30*time.Second || spec.StopSignal != "SIGINT" {
		t.Errorf("got %+v, want a grace of 30s after SIGINT", spec)
	}
	attemptID := w.Start(id)
	for _, step := range []struct {
		query string
		want  time.Duration
	}{{"", 0}, {"?grace=1m", 0}, {"?grace=5s", 5 * time.Second}, {"?grace=10s", 5 * time.Second}, {"?grace=0s", task.NoGrace}, {"", task.NoGrace}} {
		if a := w.Do(http.MethodPost, "/v2/tasks/"+string(id)+"/cancel"+step.query, ""); a.Status != http.StatusAccepted {
			t.Fatalf("%s: got %d %s", step.query, a.Status, a.Body)
		}
		if got := w.Snapshot().Task(id).StopGrace; got != step.want {
			t.Errorf("%s: got %s, want %s", step.query, got, step.want)
		}
	}
	w.Finish(attemptID, task.Result{Outcome: task.Cancelled, StopExitCode: new(0)})
	if got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id), "")); got.ExitCode != nil || got.StopExitCode == nil || *got.StopExitCode != 0 {
		t.Errorf("got exit codes %v and %v, want only that after the stop signal", got.ExitCode, got.StopExitCode)
	}
	for _, wrong := range []string{"-1s", "2h", "5", "x"} {
		w.Problem(w.Do(http.MethodPost, "/v2/tasks/"+string(id)+"/cancel?grace="+wrong, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

// submitLike submits a task like another one.
func submitLike(w *apitest.World, t *task.Task) task.ID {
	w.T.Helper()
	next := *t
	next.ID, next.CID = w.NewID(), ""
	if out := w.Apply(state.Submit{Task: &next}); out.Err != nil {
		w.T.Fatal(out.Err)
	}
	return next.ID
}

func TestDeletedTaskEndsLongPolls(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	v := &view.View{Reader: w}
	pending := w.Snapshot().Task(id)
	w.Finish(w.Start(id), apitest.Exited(0))
	w.Apply(state.Forget{Tasks: []task.ID{id}})
	if _, err := v.AwaitTask(t.Context(), pending, view.Wait{}, nil); !errors.Is(err, &task.Error{Code: task.CodeNotFound}) {
		t.Errorf("got %v, want not_found", err)
	}
}

func TestAnswersNameTheNode(t *testing.T) {
	w := apitest.NewWorld(t)
	got := apitest.DecodeAs[api.Task](t, w.Do(http.MethodGet, "/v2/tasks/"+w.Ran("hello"), ""))
	if got.NodeName != "agent-1" || len(got.Attempts) != 1 || got.Attempts[0].NodeName != "agent-1" {
		t.Errorf("got %q and %+v, want the name of the node beside its id", got.NodeName, got.Attempts)
	}
}

func TestOperatorsSeeAndStopTheTasksOfOthers(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	path := "/v2/tasks/" + string(id)
	asBob, asOlga := []string{"Authorization", apitest.Basic(apitest.Bob, "b-secret")}, []string{"Authorization", apitest.Basic(apitest.Olga, "o-secret")}
	w.Problem(w.Do(http.MethodGet, path, "", asBob...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodPost, path+"/cancel", "", asBob...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodGet, "/v2/tasks?owner="+apitest.Alice, "", asBob...), http.StatusForbidden, api.CodeForbidden)
	w.Problem(w.Do(http.MethodGet, "/v2/tasks?owner=*", "", asBob...), http.StatusForbidden, api.CodeForbidden)
	if a := w.Do(http.MethodGet, "/v2/tasks?owner="+apitest.Bob, "", asBob...); a.Status != http.StatusOK {
		t.Errorf("got %d for bob's own tasks", a.Status)
	}
	if got := w.Task(w.Do(http.MethodGet, path, "", asOlga...)); got.Owner != apitest.Alice {
		t.Errorf("got owner %q, want %s", got.Owner, apitest.Alice)
	}
	for query, want := range map[string]int{"": 0, "?owner=*": 1, "?owner=" + apitest.Alice: 1, "?owner=" + apitest.Bob: 0} {
		if got := apitest.DecodeAs[api.TaskList](t, w.Do(http.MethodGet, "/v2/tasks"+query, "", asOlga...)); len(got.Tasks) != want {
			t.Errorf("%q: got %d tasks, want %d", query, len(got.Tasks), want)
		}
	}
	w.Problem(w.Do(http.MethodGet, path+"/attach", "", asOlga...), http.StatusNotFound, api.CodeNotFound)
	if got := w.Task(w.Do(http.MethodPost, path+"/cancel", "", asOlga...)); got.Reason != "cancelled by an operator" {
		t.Errorf("got reason %q", got.Reason)
	}
}

func TestOnlyOwnFinishedTasksAreDeleted(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) {
		c.DiscardError = errors.New("unreachable")
	})
	w.Problem(w.Do(http.MethodDelete, "/v2/tasks/"+string(w.Submitted(apitest.Hello)), ""), http.StatusConflict, api.CodeNotFinished)
	path := "/v2/tasks/" + string(w.RanBy())
	w.Problem(w.Do(http.MethodDelete, path, "", "Authorization", apitest.Basic(apitest.Bob, "b-secret")), http.StatusNotFound, api.CodeNotFound)
	if got := apitest.DecodeAs[api.RemovedTask](t, w.Do(http.MethodDelete, path, "")); got.FreedBytes != 5 || !got.LeftOnAgent {
		t.Errorf("got %+v", got)
	}
	w.Problem(w.Do(http.MethodGet, path, ""), http.StatusNotFound, api.CodeNotFound)
}

func TestShutdownEndsLongPolls(t *testing.T) {
	w := apitest.NewWorld(t)
	got := w.SubmitInBackground("/v2/tasks?wait=1m", `{"image":"busybox:1"}`)
	w.Handler.Detach()
	select {
	case a := <-got:
		if v := w.Task(a); a.Status != http.StatusAccepted || v.State != api.StatePending {
			t.Errorf("got %d, %s, want 202 and the current state of the task", a.Status, v.State)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("got no answer, want one as soon as the node shuts down")
	}
}

func TestNoRoomDoesNotPoseAsAFullQueue(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Queue = slowQueue{} })
	w.Refuse = &task.Error{Code: task.CodeNoRoom, Message: "because"}
	a := w.Do(http.MethodPost, "/v2/tasks", apitest.Hello)
	if p := w.Problem(a, http.StatusTooManyRequests, "no_room"); strings.Contains(p.Title, "queue") || p.Limit != "" || a.Header.Get("Retry-After") != "60" {
		t.Errorf("got %+v with Retry-After %s", p, a.Header.Get("Retry-After"))
	}
}
