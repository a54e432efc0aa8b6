package apitest

import (
	"crypto/sha256"
	"net/http"
	"strings"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Hello is a simple task.
const Hello = `{"image":"busybox:1","command":["echo","hello"]}`

// AnswerV1 returns the answer to an API v1 request whose task ended with the given
// result.
func (w *World) AnswerV1(r task.Result, creds bool) Answer {
	w.T.Helper()
	body := BodyV1("")
	if creds {
		body = BodyV1(`,"creds":{"username":"u","password":"p"}`)
	}
	const key = "once"
	done := make(chan Answer, 1)
	go func() {
		a, err := w.Try(http.MethodPost, "/v1.1/tasks", body, api.HeaderIdempotencyKey, key)
		if err != nil {
			w.T.Error(err)
		}
		done <- a
	}()
	Eventually(w.T, "the task to be submitted", func() bool { return w.Snapshot().ByKey(Alice, key) != nil })
	id := w.Snapshot().ByKey(Alice, key).ID
	switch {
	case r.Outcome == task.QueueExpired:
		w.Apply(state.Expire{Tasks: []task.ID{id}})
	case r.Outcome == task.Cancelled:
		w.Apply(state.Stop{Task: id, Outcome: task.Cancelled})
	case r.Outcome.Infrastructure():
		for w.Snapshot().Task(id).State != task.Finished {
			w.Finish(w.Start(id), r)
		}
	default:
		w.Finish(w.Start(id), r)
	}
	return <-done
}

// AwaitsFiles is a task that waits for its files.
const AwaitsFiles = `{"image":"busybox:1","await_files":true}`

// BodyV2 returns a body with an image and the given members.
func BodyV2(members string) string { return `{"image":"busybox:1",` + members + `}` }

// BodyV1 returns a task of API v1.1. Additional members must begin with a comma.
func BodyV1(members string) string {
	return `{"docker_image":"busybox:1","cmd":["true"]` + members + `}`
}

// Ran runs a task that prints text and exits, and returns its id.
func (w *World) Ran(text string) string {
	w.T.Helper()
	id := w.Submitted(`{"image":"busybox:1","max_output":"4MiB"}`)
	attemptID := w.Start(id)
	w.Print(id, api.Stdout, text, true)
	w.Finish(attemptID, Exited(0))
	return string(id)
}

// AsksForOutputs is a task that keeps three paths.
const AsksForOutputs = `{"image":"busybox:1","outputs":["/out","/none","/var/log"]}`

// Left runs a task that ends with the result r and leaves an archive with the given
// content.
func (w *World) Left(content string, r task.Result) string {
	w.T.Helper()
	id := w.Submitted(AsksForOutputs)
	attemptID := w.Start(id)
	w.Print(id, api.OutputsTar, content, true)
	r.Outputs = &task.Outputs{Bytes: int64(len(content)), SHA256: sha256.Sum256([]byte(content)), Entries: 7, Missing: []int{1}}
	w.Finish(attemptID, r)
	return string(id)
}

// IDsOf returns the ids of tasks, with spaces between them.
func IDsOf(tasks []api.Task) string {
	var ids []string
	for _, t := range tasks {
		ids = append(ids, t.ID)
	}
	return strings.Join(ids, " ")
}

// OneOfEach gives alice the tasks t1 to t6: succeeded, failed, out of memory, cancelled, running and waiting.
func (w *World) OneOfEach() {
	w.Finish(w.Start(w.Submitted(`{"image":"python:3"}`)), Exited(0))
	w.Finish(w.Start(w.Submitted(`{"image":"docker.io/library/python","labels":{"job":"a"}}`)), Exited(1))
	w.Finish(w.Start(w.Submitted(`{"image":"localhost:5000/python:3","labels":{"job":""}}`)), task.Result{Outcome: task.OOMKilled})
	w.Apply(state.Stop{Task: w.Submitted(`{"image":"pythonic:3"}`), Outcome: task.Cancelled})
	w.Start(w.Submitted(`{"image":"busybox:1","resources":{"cpu":2}}`))
	w.Submitted(`{"image":"busybox:1"}`)
}

// RanBy runs a task that prints five bytes.
func (w *World) RanBy(header ...string) task.ID {
	id := task.ID(w.Task(w.Do(http.MethodPost, "/v2/tasks", Hello, header...)).ID)
	w.Apply(state.Finish{AttemptID: w.Start(id), Result: task.Result{Outcome: task.Exited, HasExit: true, Stdout: task.Stream{Head: []byte("hello"), Bytes: 5, Kept: 5}}})
	return id
}

// SubmitInBackground sends a request in the background and returns when its task is
// submitted.
func (w *World) SubmitInBackground(path, body string) <-chan Answer {
	w.T.Helper()
	before := w.Snapshot().Counts().Pending
	got := make(chan Answer, 1)
	go func() {
		a, err := w.Try(http.MethodPost, path, body)
		if err != nil {
			w.T.Error(err)
		}
		got <- a
	}()
	Eventually(w.T, "the task to be accepted", func() bool { return w.Snapshot().Counts().Pending == before+1 })
	return got
}
