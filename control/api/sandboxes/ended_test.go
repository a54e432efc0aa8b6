package sandboxes_test

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestCallsIntoAFailedTaskSayThatItsContainerIsGone(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	for _, request := range []string{apitest.Hello, `{"image":"busybox:1","exec":true}`, apitest.IdleTask} {
		id := w.Submitted(request)
		w.Finish(w.Start(id), apitest.Exited(1))
		for call, body := range map[string]string{
			"/exec": echo, "/commit": `{"name":"a"}`, "/fork": "", "/pause": "", "/resume": "", "/ports/80/link": "",
		} {
			answer := w.Do(http.MethodPost, "/v2/tasks/"+string(id)+call, body)
			detail := w.Problem(answer, http.StatusConflict, api.CodeNotRunning).Detail
			if !strings.Contains(detail, "its container is gone") || strings.Contains(detail, "ecsctl") {
				t.Errorf("%s of %s: got %q", call, request, detail)
			}
		}
	}
}

func TestAPauseRecommendsACommitOnlyIfThatWorks(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	for request, want := range map[string]bool{apitest.Hello: false, `{"image":"busybox:1","exec":true}`: true} {
		answer := w.Do(http.MethodPost, "/v2/tasks/"+string(w.Submitted(request))+"/pause", "")
		if detail := w.Problem(answer, http.StatusConflict, api.CodeNotIdle).Detail; strings.Contains(detail, "commit") != want {
			t.Errorf("%s: got %q", request, detail)
		}
	}
}

// savedWorld returns a running sandbox, and a function that ends its container with all files saved.
func savedWorld(t *testing.T, fields string) (*apitest.World, task.ID, func(cause task.PauseCause, busy bool)) {
	w := apitest.NewSandboxWorld(t, apitest.KeepingFiles(new(storetest.Memory)))
	w.Apply(state.Found{Cluster: "c"})
	id := w.Submitted(`{"image":"busybox:1","idle":true` + fields + `}`)
	w.Start(id)
	w.Do(http.MethodPost, "/v2/tasks/"+string(id)+"/commit", `{"name":"a"}`)
	return w, id, func(cause task.PauseCause, busy bool) {
		box := w.Snapshot().Task(id)
		attempt := box.Live().AttemptID(id)
		w.Apply(state.NoteSaved{AttemptID: attempt, Digest: box.Saved.Digest, Cause: cause, Freeze: 100, Busy: busy})
		w.Finish(attempt, task.Result{Outcome: task.Paused})
	}
}

// restart gives a sandbox its next container.
func restart(w *apitest.World, id task.ID) task.AttemptID {
	w.Do(http.MethodPost, "/v2/tasks/"+string(id)+"/resume", "")
	return w.Start(id)
}

func TestOneCallIsToldOfProcessesThatEndedUnasked(t *testing.T) {
	const autoResume = `,"auto_resume":true`
	for _, c := range []struct {
		cause      task.PauseCause
		fields     string
		busy, want bool
	}{
		{task.PauseMove, "", true, true},
		{task.PauseMove, "", false, false},
		{task.PauseIdle, autoResume, true, true},
		{task.PauseIdle, autoResume, false, false},
		{task.PauseIdle, "", true, false},
		{task.PauseRequested, autoResume, true, false},
	} {
		w, id, end := savedWorld(t, c.fields)
		end(c.cause, c.busy)
		restart(w, id)
		if c.want {
			answer := w.Do(http.MethodPost, "/v2/tasks/"+string(id)+"/exec", echo)
			w.ProblemSays(answer, http.StatusConflict, api.CodeRolledBack, "their work may be incomplete")
		}
		if _, err := w.Client().Sandbox(string(id)).Stat(t.Context(), "/"); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAMoveDoesNotHideACrash(t *testing.T) {
	for _, crashIsFirst := range []bool{true, false} {
		w, id, end := savedWorld(t, "")
		if !crashIsFirst {
			end(task.PauseMove, true)
			restart(w, id)
		}
		w.Apply(state.LoseAttempt{AttemptID: w.Snapshot().Task(id).Live().AttemptID(id)})
		restart(w, id)
		if crashIsFirst {
			end(task.PauseMove, true)
			restart(w, id)
		}
		answer := w.Do(http.MethodPost, "/v2/tasks/"+string(id)+"/exec", echo)
		w.ProblemSays(answer, http.StatusConflict, api.CodeRolledBack, "lost all changes since")
	}
}

func TestOutputsTellOfARollbackThatNoCallWasToldOf(t *testing.T) {
	for _, crashes := range []bool{true, false} {
		w, id, end := savedWorld(t, `,"outputs":["/rows"]`)
		if crashes {
			w.Apply(state.LoseAttempt{AttemptID: w.Snapshot().Task(id).Live().AttemptID(id)})
		} else {
			end(task.PauseMove, true)
		}
		attempt := restart(w, id)
		w.Print(id, api.OutputsTar, "rows", true)
		w.Apply(state.Stop{Task: id, Outcome: task.Cancelled})
		left := &task.Outputs{Bytes: 4, SHA256: sha256.Sum256([]byte("rows"))}
		w.Finish(attempt, task.Result{Outcome: task.Cancelled, Outputs: left})
		path := "/v2/tasks/" + string(id) + "/outputs"
		w.ProblemSays(w.Do(http.MethodGet, path, ""), http.StatusConflict, api.CodeOutputTruncated, "processes")
		if got := w.Do(http.MethodGet, path, "", api.HeaderPartial, "true"); string(got.Body) != "rows" {
			t.Errorf("got %d %s, want the files for a caller that accepts a part", got.Status, got.Body)
		}
	}
}
