package e2b

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Saver saves the files of sandboxes, and starts sandboxes from them; see sandboxes.Lifecycle.
type Saver interface {
	Pause(ctx context.Context, t *task.Task) (*task.Task, error)
	Resume(ctx context.Context, t *task.Task, deadlineIn time.Duration) (*task.Task, error)
	Fork(r *route.Request, t *task.Task, count int, deadlineIn time.Duration) ([]*task.Task, error)
	Commit(r *route.Request, t *task.Task, name string) (api.StoredImage, error)
}

func (h *Resource) pause(w http.ResponseWriter, r *route.Request) error {
	var memory bool
	if err := parseMembers(r.Body, map[string]any{"memory": &memory}); err != nil {
		return err
	}
	if memory && !sdkBefore(r.UserAgent(), explicitPauseMemory) {
		return unsupported(keepingMemory)
	}
	t, err := h.findCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	if t.Paused != nil && t.Paused.Cause != task.PauseLost { // clients take 409 for a success
		return &Error{Status: http.StatusConflict, Message: "the sandbox is paused already: " + t.Paused.Reason}
	}
	_, err = h.Saver.Pause(r.Context(), t)
	return route.NoContent(w, err)
}

// connect resumes a paused sandbox. If the sandbox runs, it extends its deadline to the requested timeout.
func (h *Resource) connect(w http.ResponseWriter, r *route.Request) error {
	timeout, err := parseWithTimeout(r.Body, nil)
	if err != nil {
		return err
	}
	t, err := h.findCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	status := http.StatusOK
	if t.Paused == nil && !isResuming(t) && timeout > 0 {
		if t, err = h.moveDeadline(r, t, timeout, true); errors.Is(err, &task.Error{Code: task.CodePaused}) {
			t, err = h.findCurrent(r, r.PathValue("id")) // it has been paused in the meantime
		}
	}
	if err == nil && (t.Paused != nil || isResuming(t)) {
		status = http.StatusCreated
		t, err = h.wake(r, t, timeout)
	}
	if err != nil {
		return err
	}
	return h.answer(w, r, status, t)
}

// resume is the call that early SDKs make instead of connect. They always send autoPause: false, which must not
// switch off the pause at the timeout.
func (h *Resource) resume(w http.ResponseWriter, r *route.Request) error {
	var autoPause bool
	timeout, err := parseWithTimeout(r.Body, map[string]any{"autoPause": &autoPause})
	if err != nil {
		return err
	}
	t, err := h.findCurrent(r, r.PathValue("id"))
	switch {
	case err != nil:
		return err
	case autoPause && !t.Spec.PauseAtDeadline:
		return unsupported("switching autoPause on at a resume; set it when you create the sandbox")
	case t.Paused == nil && !isResuming(t):
		return &Error{Status: http.StatusConflict, Message: "the sandbox is running already"}
	}
	if t, err = h.wake(r, t, timeout); err != nil {
		return err
	}
	return h.answer(w, r, http.StatusCreated, t)
}

// isResuming reports whether a sandbox has been resumed, but does not run yet.
func isResuming(t *task.Task) bool { return t.Saved != nil && t.ResumeFor > 0 }

// wake resumes a sandbox, and waits until it runs. If there is no room, the sandbox stays paused.
func (h *Resource) wake(r *route.Request, t *task.Task, timeout time.Duration) (*task.Task, error) {
	ctx, id, due := r.Context(), t.ID, time.Now().Add(startWithin)
	atFirst := timeout
	if timeout > 0 { // a short one must not end the sandbox, and delete its files, before it is ready
		atFirst = max(timeout, startWithin)
	}
	t, err := h.Saver.Resume(ctx, t, atFirst)
	if err != nil {
		return nil, err
	}
	defer h.leaveQueue(ctx, id)
	if full := h.launcher().awaitRoom(ctx, t); full != nil && h.leaveQueue(ctx, id) {
		return nil, full
	}
	t, err = h.State.AwaitTask(ctx, t, route.Wait{Until: due}, func(t *task.Task) bool { return t.Ending() || !isResuming(t) })
	switch {
	case t == nil || t.Ending():
		return nil, gone(h.Dialer.NotRunning(id, t).Detail)
	case errors.Is(err, route.ErrTimeUp):
		return nil, &Error{Status: http.StatusInternalServerError, Message: fmt.Sprintf(
			"the sandbox has not started within %s, perhaps because its files are large; connect again to wait for it", startWithin)}
	case err != nil:
		return nil, err
	case t.Paused != nil: // without the word "sandbox", or OpenAI's SDK would take a missing layer for a missing sandbox
		return nil, &Error{Status: http.StatusInternalServerError, Message: "it is still paused: " + t.Paused.Reason}
	}
	if err := h.launcher().started(r, t); err != nil { // a start command that fails must not keep the owner from the files
		h.Log.InfoContext(ctx, "a resumed sandbox has not become ready", "task", id)
	}
	if timeout < min(atFirst, t.Spec.Timeouts.Run) {
		// If this fails, the sandbox only lives a little longer.
		_, _ = h.Tasks.MoveDeadline(ctx, state.MoveDeadline{Task: id, Owner: t.Owner, In: timeout})
	}
	return h.find(r, string(id))
}

// leaveQueue pauses a resumed sandbox again if it still waits for a node. Otherwise it would start when nobody expects
// that, and its timeout might end it. It returns false if the sandbox has got a node.
func (h *Resource) leaveQueue(ctx context.Context, id task.ID) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if t := h.State.Snapshot().Task(id); t != nil && t.State == task.Pending && isResuming(t) {
		if err := h.Change(ctx, state.PauseWaiting{Task: id, After: t.LastAttempt()}, "pause task "+string(id)); err != nil {
			h.Log.WarnContext(ctx, "a sandbox whose resume was refused stays in the queue", "task", id, "err", err)
		}
	}
	t := h.State.Snapshot().Task(id)
	return t == nil || t.Live() == nil
}
