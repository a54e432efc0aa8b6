package lifecycle

import (
	"errors"
	"log/slog"
	"net/http"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/state"
	"ecs/internal/task"
)

func (h *Resource) pause(w http.ResponseWriter, r *route.Request) error {
	var memory bool
	if err := e2b.ParseMembers(r.Body, map[string]any{"memory": &memory}); err != nil {
		return err
	}
	if memory && !sdkBefore(r.UserAgent(), explicitPauseMemory) {
		return e2b.Unsupported(e2b.KeepingMemory)
	}
	t, err := h.FindCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	if t.Paused != nil && t.Paused.Cause != task.PauseLost { // clients take 409 for a success
		return &e2b.Error{Status: http.StatusConflict, Message: "the sandbox is paused already: " + t.Paused.Reason}
	}
	// Frameworks kill a sandbox whose pause fails, which would delete its saves. The next call into it reports a rollback instead.
	if t, err = h.Sandboxes.Lifecycle.Keep(r.Context(), t); err == nil && t.Paused != nil && t.Paused.Cause == task.PauseLost && !t.PausedByRollback() {
		err = state.ErrPaused(t)
	}
	return route.NoContent(w, err)
}

// connect resumes a paused sandbox. If the sandbox runs, it extends its deadline to the requested timeout.
// A timeout of zero or less counts as none.
func (h *Resource) connect(w http.ResponseWriter, r *route.Request) error {
	timeout, _, err := parseAnyTimeout(r.Body, nil)
	if err != nil {
		return err
	}
	t, err := h.FindCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	return h.connectTo(w, r, t, timeout)
}

// connectTo serves connect once the request is parsed and the sandbox is found.
func (h *Resource) connectTo(w http.ResponseWriter, r *route.Request, t *task.Task, timeout time.Duration) (err error) {
	status := http.StatusOK
	if t.PauseWanted { // The caller takes the sandbox for paused, and a resume cancels the wanted pause.
		status = http.StatusCreated
		if t, err = h.Sandboxes.Lifecycle.Resume(r.Context(), t, timeout); err != nil {
			return err
		}
	}
	if t.Paused == nil && !t.IsResuming() && timeout > 0 {
		r.Details = []slog.Attr{slog.Duration("in", timeout)}
		if t, err = h.Sandboxes.Launcher.Extend(r.Context(), t, timeout); errors.Is(err, &task.Error{Code: task.CodePaused}) {
			t, err = h.FindCurrent(r, r.PathValue("id")) // it has been paused in the meantime
		}
	}
	if err == nil && (t.Paused != nil || t.IsResuming()) {
		status = http.StatusCreated
		t, err = h.wake(r, t, timeout)
	} else if err == nil {
		err = h.startError(t, h.Sandboxes.Launcher.Join(r.Context(), t))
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
	t, err := h.FindCurrent(r, r.PathValue("id"))
	switch {
	case err != nil:
		return err
	case autoPause && !t.Spec.PauseAtDeadline:
		return e2b.Unsupported("switching autoPause on at a resume; set it when you create the sandbox")
	case t.PauseWanted:
		return h.connectTo(w, r, t, timeout)
	case t.Paused == nil && !t.IsResuming():
		return &e2b.Error{Status: http.StatusConflict, Message: "the sandbox is running already"}
	}
	if t, err = h.wake(r, t, timeout); err != nil {
		return err
	}
	return h.answer(w, r, http.StatusCreated, t)
}

func (h *Resource) wake(r *route.Request, t *task.Task, timeout time.Duration) (*task.Task, error) {
	running, err := h.Sandboxes.Launcher.Wake(r.Context(), t, timeout)
	return running, h.startError(t, err)
}
