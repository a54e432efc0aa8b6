package tasks

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/stream"
	"ecs/control/codec"
	"ecs/control/relay"
	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/control/view"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// diskFullRetry is the Retry-After if a node's disk is full. Other tasks have to end first, and each
	// try sends the files again.
	diskFullRetry = 10 * time.Second
	// readyWithin is how long a request with files waits until the task is ready for them. It
	// is shorter than common proxies allow.
	readyWithin = 50 * time.Second
	// readyWithinIfSending replaces readyWithin if a proxy such as nginx has answered "Expect: 100-continue" itself.
	// Our clients are then sending already, and close a connection that has taken no data for 20 s.
	readyWithinIfSending = 15 * time.Second
)

// attach serves GET /v2/tasks/{id}/attach, a WebSocket. See openapi.yaml.
func (h *Resource) attach(w http.ResponseWriter, r *route.Request) error {
	from, err := resumeOf(r)
	if err != nil {
		return err
	}
	t, err := h.State.FindOwnTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	ended, err := h.Attachments.Serve(w, r.Request, r.Caller.Owner, t, from, func() {
		r.Task = t.ID
		h.Audit.Begun(r)
	})
	if ended {
		h.Submitter.Delivered(r, t)
	}
	return err
}

func resumeOf(r *route.Request) (stream.Resume, error) {
	writer, err := r.ID("writer")
	if err != nil {
		return stream.Resume{}, err
	}
	a := stream.Resume{Writer: cmp.Or(writer, route.RandomHex()), All: wantsAllOutput(r)}
	attempt := int64(0)
	for name, into := range map[string]*int64{"stdout": &a.Offsets[0], "stderr": &a.Offsets[1], "stdin": &a.Stdin, "attempt": &attempt} {
		text := r.Query.Get(name)
		if text == "" {
			continue
		}
		n, err := strconv.ParseInt(text, 10, 62)
		if err != nil || n < 0 || name == "attempt" && n > 1<<30 {
			return a, route.BadParameter(name, "must be a whole number and not negative")
		}
		*into = n
	}
	a.Attempt = int(attempt)
	return a, nil
}

// sendFiles serves PUT /v2/tasks/{id}/files: the tar that a task waits for.
func (h *Resource) sendFiles(w http.ResponseWriter, r *route.Request) error {
	t, err := h.State.FindOwnTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.Task = t.ID
	if !t.Spec.AwaitFiles {
		return route.Refusal(api.CodeBadRequest, "the task does not wait for files: submit it with await_files")
	}
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	if h.Keeper.HasStore() && t.StoredFiles == nil && t.Batch == "" {
		err = h.forwardAndKeep(r, t, body)
	} else {
		err = h.forward(r, t, body, body)
	}
	if refused, ok := errors.AsType[*task.Error](err); ok && refused.Code == task.CodeStale && h.supplied(r, t.ID) {
		r.Drain(body)
	} else if err != nil {
		return err
	}
	if now := h.State.Snapshot().Task(t.ID); now != nil {
		t = now
	}
	return route.WriteJSON(w, http.StatusOK, codec.RenderWithOutput(t, h.State.Snapshot()))
}

// supplied reports whether the object store has the files of a task. The leader then sends them to the
// agent itself, so it is no error if the agent refuses the caller's copy.
func (h *Resource) supplied(r *route.Request, id task.ID) bool {
	if !h.Keeper.HasStore() {
		return false
	}
	_ = h.State.Reader.Sync(r.Context()) // without a leader, this node's state is the best answer
	t := h.State.Snapshot().Task(id)
	return t != nil && t.StoredFiles != nil
}

// forwardAndKeep is forward, and also writes the tar to the object store. A failure of the store is only logged.
func (h *Resource) forwardAndKeep(r *route.Request, t *task.Task, body *route.Body) error {
	upload := h.Keeper.Begin(context.WithoutCancel(r.Context()), t)
	defer upload.Close()
	if err := h.forward(r, t, body, io.TeeReader(body, upload)); err != nil {
		return err
	}
	if err := upload.Commit(); err != nil && !errors.Is(err, state.ErrFilesNotAwaited) && !errors.Is(err, objects.ErrNoStore) {
		h.Log.WarnContext(r.Context(), "could not keep the files of a task in the object store", "task", t.ID, "err", err)
	}
	return nil
}

// forward sends a tar to the task's attempt. tar is body, or a reader that wraps it.
func (h *Resource) forward(r *route.Request, t *task.Task, body *route.Body, tar io.Reader) (err error) {
	waiting, cancel := context.WithTimeout(r.Context(), patienceOf(r.Request))
	defer cancel()
	ctx, stop := context.WithCancel(r.Context())
	defer stop()
	defer context.AfterFunc(waiting, func() {
		if !body.Begun() {
			stop()
		}
	})()
	backoff := wait.Backoff{First: 50 * time.Millisecond, Longest: 2 * time.Second}
	for {
		if t, err = h.placed(waiting, t); err != nil {
			return err
		}
		err := h.Inputs.SendFiles(ctx, t, tar)
		var refused *task.Error
		switch {
		case err == nil:
			return nil
		case errors.Is(err, relay.ErrDiskFull):
			return &api.Problem{Code: api.CodeBusy, Detail: err.Error(), RetryAfter: diskFullRetry}
		case errors.As(err, &refused):
			return err
		case r.Context().Err() != nil:
			return r.Context().Err()
		case body.Begun():
			h.Log.InfoContext(r.Context(), "could not send files to a task", "task", t.ID, "err", err)
			return codec.NotReady("its node does not respond, or the attempt has ended")
		case waiting.Err() != nil:
			return codec.NotReady("it waits for its image, or its node does not respond")
		}
		if backoff.Wait(waiting) != nil && r.Context().Err() != nil {
			return r.Context().Err()
		}
	}
}

// patienceOf returns how long a request may wait before its files are read.
func patienceOf(r *http.Request) time.Duration {
	if route.IsOwnClient(r) && r.Header.Get("Expect") == "" {
		return readyWithinIfSending
	}
	return readyWithin
}

// placed waits until the task has a live attempt.
func (h *Resource) placed(ctx context.Context, t *task.Task) (*task.Task, error) {
	t, err := h.State.AwaitTask(ctx, t, view.Wait{ThroughShutdown: true}, func(t *task.Task) bool { return t.Live() != nil })
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		why, _ := h.State.WhyPending(context.WithoutCancel(ctx), t)
		return nil, codec.NotReady("it waits for a node: " + why)
	case err == nil && t.State == task.Finished:
		return nil, route.Refusal(api.CodeStale, "the task has finished")
	}
	return t, err
}
