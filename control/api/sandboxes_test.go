package api

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
)

const echo = `{"command":["echo"],"name":"c"}`

// later makes a request whose answer the test reads after it has done something else.
func (w *world) later(method, path, body string) <-chan answer {
	answered := make(chan answer, 1)
	go func() {
		a, _ := w.try(method, path, body)
		answered <- a
	}()
	return answered
}

// hanging makes the helper report a running command and then stay silent. The channel gets each such call.
func (w *world) hanging() <-chan helperConn {
	calls := make(chan helperConn, 10)
	w.helper.answer(func(c helperConn, _ sandbox.Request) bool {
		c.SendReply(sandbox.Reply{Status: &runningCommand})
		calls <- c
		return c.hang()
	})
	return calls
}

func (w *world) problemSays(a answer, status int, code api.Code, text string) {
	w.t.Helper()
	if p := w.problem(a, status, code); !strings.Contains(p.Detail, text) {
		w.t.Errorf("got the detail %q, want %q in it", p.Detail, text)
	}
}

func TestCallsIntoATaskNeedNeitherTheLeaderNorTheLog(t *testing.T) {
	w := newSandboxWorld(t)
	_, path := w.sandbox()
	w.mu.Lock()
	w.behind, w.syncs = true, 0
	index := w.index
	w.mu.Unlock()
	for _, q := range sandboxRequests {
		if a := w.do(q.method, path+q.rest, q.body); a.status >= 300 {
			t.Errorf("%s %s: got %d %s", q.method, q.rest, a.status, a.body)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.syncs != 0 || w.index != index {
		t.Errorf("got %d calls of the leader and %d log entries, want none", w.syncs, w.index-index)
	}
}

func TestOnlyTheOwnerOfARunningTaskWithExecMayCall(t *testing.T) {
	w := newSandboxWorld(t)
	_, own := w.sandbox()
	plain := w.submitted(hello)
	w.start(plain)
	ended, endedPath := w.sandbox()
	w.finish(w.Snapshot().Task(ended).Live().AttemptID(ended), exited(4))
	_, stopping := w.sandbox()
	w.do(http.MethodPost, stopping+"/cancel", "")
	for _, q := range sandboxRequests {
		for _, other := range []string{bob, olga, root} {
			w.problem(w.do(q.method, own+q.rest, q.body, "Authorization", basic(other, other[:1]+"-secret")), http.StatusNotFound, api.CodeNotFound)
		}
		w.problemSays(w.do(q.method, "/v2/tasks/"+string(plain)+q.rest, q.body), http.StatusConflict, api.CodeNoExec, `"exec":true`)
		w.problemSays(w.do(q.method, endedPath+q.rest, q.body), http.StatusConflict, api.CodeNotRunning, "exited with the code 4")
		w.problemSays(w.do(q.method, stopping+q.rest, q.body), http.StatusConflict, api.CodeNotRunning, "cancelled by its owner")
	}
	for _, rest := range []string{"/exec/c/output", "/file?path=/f", "/archive?path=/f", "/ports/80"} {
		if a := w.do(http.MethodHead, own+rest, ""); a.status != http.StatusMethodNotAllowed {
			t.Errorf("HEAD %s: got %d, want 405", rest, a.status)
		}
	}
	if requests, _ := w.helper.seen(); len(requests) > 0 {
		t.Errorf("the helper got %+v", requests)
	}
}

func TestACallGoesToTheAgentOnceTheTaskIsPlaced(t *testing.T) {
	w := newSandboxWorld(t)
	id := w.submitted(idleTask)
	w.helper.fail(nil, []error{ErrNotReady, ErrNotReady})
	answered := w.later(http.MethodPost, "/v2/tasks/"+string(id)+"/exec?wait", echo)
	w.apply(state.Place{Decisions: []state.Decision{{Task: id, Attempt: 1, Node: "a1", Epoch: w.Snapshot().Node("a1").Epoch}}})
	if a := <-answered; a.status != http.StatusOK || w.Snapshot().Task(id).State != task.Assigned {
		t.Errorf("got %d %s, want the result while the task is only assigned", a.status, a.body)
	}
}

func TestACallOutlastsARestartOfTheAgent(t *testing.T) {
	w := newSandboxWorld(t)
	_, path := w.sandbox()
	calls := w.hanging()
	answered := w.later(http.MethodPost, path+"/exec?wait", echo)
	first := <-calls
	w.helper.answer(nil)
	w.helper.fail([]error{io.ErrClosedPipe, io.ErrClosedPipe}, []error{ErrNotReady})
	first.raw.Close()
	e := decodeAs[api.Exec](t, <-answered)
	if requests, _ := w.helper.seen(); e.Stdout.Data != "hello\n" || len(requests) != 2 || requests[1].Op != sandbox.OpResult || requests[1].Name != "c" {
		t.Errorf("got %+v after %+v, want the result after one start", e, requests)
	}
}

func TestNoCallHangs(t *testing.T) {
	w := newSandboxWorld(t, func(c *Config) { c.callLimits.reply, c.callLimits.agent = 200*time.Millisecond, time.Nanosecond })
	id := w.submitted(idleTask)
	path := "/v2/tasks/" + string(id) + "/exec"
	w.problemSays(w.do(http.MethodPost, path, echo), http.StatusServiceUnavailable, api.CodeNotReady, "0 of 1 nodes")

	w.helper.answer(func(c helperConn, _ sandbox.Request) bool { return c.hang() })
	w.apply(state.Place{Decisions: []state.Decision{{Task: id, Attempt: 1, Node: "a1", Epoch: w.Snapshot().Node("a1").Epoch}}})
	w.problemSays(w.do(http.MethodPost, path, echo), http.StatusServiceUnavailable, api.CodeNotReady, "image")

	w.apply(state.Progress{AttemptID: w.Snapshot().Task(id).Live().AttemptID(id), StartedAt: time.Now()})
	w.problemSays(w.do(http.MethodPost, path, echo), http.StatusServiceUnavailable, api.CodeUnreachable, "machine does not answer")

	w.helper.fail([]error{io.ErrClosedPipe, io.ErrClosedPipe}, nil)
	w.problemSays(w.do(http.MethodPost, path, echo), http.StatusServiceUnavailable, api.CodeUnreachable, "machine does not answer")
}

// A signal that may have arrived must not be sent again.
func TestOnlyCallsThatCannotHaveArrivedAreRepeated(t *testing.T) {
	w := newSandboxWorld(t)
	_, path := w.sandbox()
	w.helper.answer(func(helperConn, sandbox.Request) bool { return true })
	w.problem(w.do(http.MethodPost, path+"/exec/c/signal", `{"signal":"INT"}`), http.StatusServiceUnavailable, api.CodeUnreachable)
	if requests, _ := w.helper.seen(); len(requests) != 1 {
		t.Errorf("got %d requests, want 1", len(requests))
	}
	w.helper.fail(nil, []error{ErrNoHelper, sandbox.Refuse(sandbox.TooMany, "full")})
	w.problemSays(w.do(http.MethodPost, path+"/exec", echo), http.StatusConflict, api.CodeNoExec, "helper")
	w.problem(w.do(http.MethodPost, path+"/exec", echo), http.StatusConflict, api.CodeTooMany)
}

func TestCallsEndWhenTheMachineIsLost(t *testing.T) {
	w := newSandboxWorld(t)
	id, path := w.sandbox()
	calls := w.hanging()
	waiting, followed := w.later(http.MethodPost, path+"/exec?wait", echo), make(chan error)
	go func() {
		_, err := w.goClient().Sandbox(string(id)).Follow(t.Context(), "c", nil, nil)
		followed <- err
	}()
	<-calls
	<-calls
	w.finish(w.Snapshot().Task(id).Live().AttemptID(id), task.Result{Outcome: task.NodeLost})
	w.problemSays(<-waiting, http.StatusConflict, api.CodeNotRunning, "machine was lost")
	if err := <-followed; !errors.Is(err, &api.Problem{Code: api.CodeNotRunning}) {
		t.Errorf("the follower got %v", err)
	}
	w.problemSays(w.do(http.MethodGet, path+"/stat?path=/", ""), http.StatusConflict, api.CodeNotRunning, "machine was lost")
}

func TestACallSaysThatTheMachineIsLostBeforeTheTasksLeaseIsOver(t *testing.T) {
	w := newSandboxWorld(t)
	id, path := w.sandbox()
	live := w.Snapshot().Task(id).Live()
	w.apply(state.LoseNode{Node: live.Node, Epoch: live.Epoch, Lease: time.Second})
	w.problemSays(w.do(http.MethodGet, path+"/stat?path=/", ""), http.StatusServiceUnavailable, api.CodeUnreachable, "machine is lost")
}

func TestCallsSayWhyTheAgentHasEndedTheirTask(t *testing.T) {
	for announced, want := range map[string]string{task.LeavingStopped: "was stopped,", task.LeavingForGood: "taken out of the cluster",
		task.LeavingPreempted: "preempted", task.Leaving: "was stopped or has left"} {
		w := newSandboxWorld(t)
		id, path := w.sandbox()
		live := w.Snapshot().Task(id).Live()
		w.apply(state.SetNode{Node: live.Node, Epoch: live.Epoch, Unfit: &announced})
		for _, whileItHandsOver := range []error{ErrNotReady, ErrNoHelper} {
			w.helper.fail(nil, []error{whileItHandsOver})
			w.problemSays(w.do(http.MethodPost, path+"/exec", echo), http.StatusConflict, api.CodeNotRunning, want)
		}
		w.apply(state.LoseNode{Node: live.Node, Epoch: live.Epoch, Left: true})
		w.problemSays(w.do(http.MethodPost, path+"/exec", echo), http.StatusConflict, api.CodeNotRunning, want)
	}
}

func TestCallsEndWhenTheNodeShutsDown(t *testing.T) {
	w := newSandboxWorld(t)
	_, path := w.sandbox()
	calls := w.hanging()
	waiting, following := w.later(http.MethodPost, path+"/exec?wait", echo), w.later(http.MethodGet, path+"/exec/c/output", "")
	<-calls
	<-calls
	w.handler.Detach()
	if a := <-waiting; a.status != http.StatusAccepted || a.header.Get("Location") != path+"/exec/c" {
		t.Errorf("got %d %s, want the running command", a.status, a.body)
	}
	if last := decodeAs[api.ExecEvent](t, <-following); last.Error == nil || last.Error.Status != http.StatusServiceUnavailable {
		t.Errorf("got %+v, want an error that sends the follower to another node", last)
	}
}

func TestRefusalsOfTheHelperHaveTheirCodes(t *testing.T) {
	w := newSandboxWorld(t)
	_, path := w.sandbox()
	for _, tt := range []struct {
		kind         sandbox.Kind
		method, rest string
		status       int
		code         api.Code
	}{
		{sandbox.NoProgram, "POST", "/exec", 422, api.CodeNoProgram},
		{sandbox.NotExecutable, "POST", "/exec", 422, api.CodeNotExecutable},
		{sandbox.Conflict, "POST", "/exec", 409, api.CodeKeyConflict},
		{sandbox.BadUser, "POST", "/exec", 400, api.CodeBadRequest},
		{"invented", "POST", "/exec", 400, api.CodeBadRequest},
		{sandbox.NoCommand, "POST", "/exec/c/input", 404, api.CodeNotFound},
		{sandbox.InputClosed, "POST", "/exec/c/input", 409, api.CodeInputClosed},
		{sandbox.Replaced, "GET", "/exec/c/output", 503, api.CodeUnreachable},
		{sandbox.NoPath, "GET", "/file?path=/f", 404, api.CodeNoPath},
		{sandbox.Denied, "PUT", "/file?path=/f", 409, api.CodePermissionDenied},
		{sandbox.NoSpace, "PUT", "/archive?path=/f", 507, api.CodeNoSpace},
	} {
		w.helper.answer(func(c helperConn, _ sandbox.Request) bool {
			return c.SendReply(sandbox.Reply{Error: sandbox.Refuse(tt.kind, "no\x1b")}) == nil
		})
		w.problemSays(w.do(tt.method, path+tt.rest, echo), tt.status, tt.code, "no?")
	}
}

func TestBadCallsNeverReachTheHelper(t *testing.T) {
	w := newSandboxWorld(t)
	_, path := w.sandbox()
	for _, tt := range [][3]string{
		{"POST", "/exec", `{}`}, {"POST", "/exec", `{"cmd":["ls"]}`}, {"POST", "/exec?wait=2h", echo}, {"POST", "/exec?x=1", echo},
		{"GET", "/exec/c/output?stdout=-1"}, {"GET", "/exec/c/output?reader=a/b"}, {"POST", "/exec/c/input?offset=x"}, {"POST", "/exec/c/input?close=1"},
		{"POST", "/exec/c/signal", `{"signal":"NOPE"}`}, {"POST", "/exec/c/resize", `{"rows":1}`},
		{"POST", "/processes/7/signal", `{}`}, {"POST", "/processes/0/signal", kill}, {"POST", "/processes/1/signal", kill},
		{"POST", "/processes/sh/signal", kill}, {"POST", "/processes/4294967295/signal", kill},
		{"GET", "/file"}, {"GET", "/file?path=%00"}, {"GET", "/file?path=%ff"}, {"GET", "/stat?path=" + strings.Repeat("a", 4096)},
		{"GET", "/stat?path=a&user=a%20b"}, {"PUT", "/file?path=a&mode=4755"}, {"PUT", "/file?path=a&mode=0"},
		{"GET", "/directory?path=a&depth=0"}, {"GET", "/archive?path=a&follow=yes"}, {"GET", "/ports/0"}, {"GET", "/ports/65536"}, {"GET", "/ports/80"},
	} {
		if a := w.do(tt[0], path+tt[1], tt[2]); a.status != http.StatusBadRequest {
			t.Errorf("%.80v: got %d %s, want 400", tt, a.status, a.body)
		}
	}
	w.problem(w.do(http.MethodPut, path+"/file?path=a", "x", "Content-Encoding", "gzip"), http.StatusUnsupportedMediaType, api.CodeMediaType)
	if requests, _ := w.helper.seen(); len(requests) > 0 {
		t.Errorf("the helper got %+v", requests)
	}
}

func TestAWaitingSandboxSaysThatAMachineMayCome(t *testing.T) {
	w := newSandboxWorld(t, func(c *Config) {
		c.Room = ampleRoom()
		c.Room.CanGrow = func() bool { return true }
	})
	id := w.submitted(idleTask)
	expected := func() bool { return w.task(w.do(http.MethodGet, "/v2/tasks/"+string(id), "")).RoomExpected }
	if !expected() {
		t.Error("no room is expected")
	}
	if w.start(id); expected() {
		t.Error("room is expected for a task that runs")
	}
}
