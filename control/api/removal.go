package api

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// removalHandler deletes finished tasks.
type removalHandler struct {
	state   *stateView
	change  Change
	discard func(context.Context, *task.Task) error // may be nil
	log     *slog.Logger
}

// remove serves DELETE /v2/tasks/{id}. The leader deletes the task's objects once its record is gone.
func (h *removalHandler) remove(w http.ResponseWriter, r *http.Request) error {
	if err := h.state.sync(r.Context()); err != nil { // the output may just have moved to another agent
		return err
	}
	t, err := h.state.findTask(r)
	if err != nil {
		return err
	}
	exchangeOf(r).task = t.ID
	if t.State != task.Finished {
		return refusal(api.CodeNotFinished, fmt.Sprintf("the task is %s, and only a finished one can be deleted: stop it first", t.State))
	}
	if err := h.change(r.Context(), state.Forget{Tasks: []task.ID{t.ID}}, "delete task "+string(t.ID)); err != nil {
		return err
	}
	removed := api.RemovedTask{ID: string(t.ID), FreedBytes: state.StoredBytes(t)}
	if h.discard != nil {
		if err := h.discard(context.WithoutCancel(r.Context()), t); err != nil {
			h.log.WarnContext(r.Context(), "an agent keeps the output of a deleted task until its retention ends", "task", t.ID, "err", err)
			removed.LeftOnAgent = true
		}
	}
	return writeJSON(w, http.StatusOK, removed)
}
