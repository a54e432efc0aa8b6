package sandboxes

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Saving serves the routes that commit, pause, resume, fork and move a sandbox.
type Saving struct{ *route.Env }

// Routes returns the routes of the resource.
func (h Saving) Routes() []route.Route {
	small := route.UpTo(api.MaxBodyWarm)
	return []route.Route{
		{Method: "POST", Path: "/v2/tasks/:id/commit", Role: access.Run, Handle: h.commit, Body: small},
		{Method: "POST", Path: "/v2/tasks/:id/pause", Role: access.Run, Handle: h.pause},
		{Method: "POST", Path: "/v2/tasks/:id/resume", Role: access.Run, Handle: h.resume, Query: "wait", Body: small},
		{Method: "POST", Path: "/v2/tasks/:id/fork", Role: access.Run, Handle: h.fork, Body: small},
		{Method: "POST", Path: "/v2/tasks/:id/move", Role: access.Operate, Handle: h.move},
	}
}

// named returns the task in the path, for a request that may take long.
func named(r *route.Request, find func(*route.Request, string) (*task.Task, error)) (*task.Task, error) {
	t, err := find(r, r.PathValue("id"))
	if err == nil {
		r.Task = t.ID
		r.RemoveDeadline()
	}
	return t, err
}

// commit serves POST /v2/tasks/{id}/commit.
func (h Saving) commit(w http.ResponseWriter, r *route.Request) error {
	name, err := route.Parse(r, codec.ParseCommit)
	if err != nil {
		return err
	}
	t, err := named(r, h.State.FindOwnTask)
	if err != nil {
		return err
	}
	if t.Ending() {
		return h.Sandboxes.Dialer.NotRunning(t.ID, t)
	}
	if !t.Spec.Exec {
		return &api.Problem{Code: api.CodeNoExec, Task: string(t.ID), Detail: `only the files of a sandbox can be saved; submit the task with "idle":true or "exec":true`}
	}
	r.Details = []slog.Attr{slog.String("image", name)}
	image, err := h.Sandboxes.Lifecycle.Commit(r.Context(), t, name, r.Caller.Key)
	if err != nil {
		return err
	}
	r.Details = append(r.Details, slog.String("image_digest", image.Digest))
	return route.WriteJSON(w, http.StatusOK, image)
}

// pause serves POST /v2/tasks/{id}/pause.
func (h Saving) pause(w http.ResponseWriter, r *route.Request) error {
	t, err := named(r, h.State.FindOwnTask)
	if err == nil {
		t, err = h.Sandboxes.Lifecycle.Pause(r.Context(), t)
	}
	return h.answer(w, r, http.StatusOK, t, err)
}

// move serves POST /v2/tasks/{id}/move.
func (h Saving) move(w http.ResponseWriter, r *route.Request) error {
	t, err := named(r, h.State.FindTask)
	if err == nil {
		t, err = h.Sandboxes.Lifecycle.Move(r.Context(), t)
	}
	return h.answer(w, r, http.StatusOK, t, err)
}

// resume serves POST /v2/tasks/{id}/resume.
func (h Saving) resume(w http.ResponseWriter, r *route.Request) error {
	in, err := route.Parse(r, codec.ParseResume)
	if err != nil {
		return err
	}
	wait, err := r.Wait()
	if err != nil {
		return err
	}
	t, err := named(r, h.State.FindOwnTask)
	if err != nil {
		return err
	}
	var starting bool
	// ECS's own clients check a start command by themselves. Their request is the same if their caller ignores that
	// command, as with `ecsctl resume --ignore-start`, and those of release 1.4.0 have no other way into the sandbox.
	if wait == 0 || route.IsOwnClient(r.Request) {
		t, err = h.Sandboxes.Lifecycle.ResumeAndWait(r.Context(), t, in, wait)
	} else {
		t, starting, err = h.Sandboxes.Launcher.ResumeUntilReady(r.Context(), t, in, wait)
	}
	if starting {
		v := codec.RenderTask(t, h.State.Snapshot())
		v.WaitingBecause = "it is not known yet whether the start command of its template succeeds"
		return route.WriteJSON(w, http.StatusAccepted, v)
	}
	if err == nil && t.State != task.Running {
		return h.answer(w, r, http.StatusAccepted, t, nil)
	}
	return h.answer(w, r, http.StatusOK, t, err)
}

// fork serves POST /v2/tasks/{id}/fork.
func (h Saving) fork(w http.ResponseWriter, r *route.Request) error {
	q, err := route.Parse(r, codec.ParseFork)
	if err != nil {
		return err
	}
	t, err := named(r, h.State.FindOwnTask)
	if err == nil {
		err = h.Sandboxes.Lifecycle.CheckDeadline(t, time.Duration(q.DeadlineIn))
	}
	if err != nil {
		return err
	}
	copies, err := h.Fork(r, t, q.Count, time.Duration(q.DeadlineIn))
	if errors.Is(err, &task.Error{Code: task.CodeUnknown}) { // Only a repetition can tell which copies exist.
		return err
	}
	copies, notReady := h.Sandboxes.Launcher.AwaitCopies(r.Context(), copies)
	var answer api.Forks
	if err = cmp.Or(notReady, err); err != nil {
		if len(copies) == 0 {
			return err
		}
		answer.Refused, _ = h.Problems.Describe(r, err)
	}
	for _, t := range copies {
		answer.Tasks = append(answer.Tasks, codec.RenderTask(t, h.State.Snapshot()))
	}
	return route.WriteJSON(w, http.StatusAccepted, answer)
}

func (h Saving) answer(w http.ResponseWriter, r *route.Request, status int, t *task.Task, err error) error {
	if err != nil {
		return err
	}
	v := codec.RenderTask(t, h.State.Snapshot())
	v.WaitingBecause, v.QueuePosition = h.State.WhyPending(r.Context(), t)
	v.ImageProgress = h.State.ImageProgress(r.Context(), t)
	return route.WriteJSON(w, status, v)
}
