package api

import (
	"log/slog"
	"net/http"

	"ecs/control/codec"
	"ecs/control/state"
)

// maxDeadlineBody limits the body of a request that moves a deadline.
const maxDeadlineBody = 1 << 10

// moveDeadline serves POST /v2/tasks/{id}/deadline.
func (h *taskHandler) moveDeadline(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, maxDeadlineBody)
	if err != nil {
		return err
	}
	in, err := codec.ParseDeadline(body)
	if err != nil {
		return err
	}
	t, err := h.state.findOwnTask(r)
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	x.task, x.auditAttrs = t.ID, []slog.Attr{slog.Duration("in", in)}
	if t, err = h.tasks.MoveDeadline(r.Context(), state.MoveDeadline{Task: t.ID, Owner: t.Owner, In: in}); err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, codec.RenderTask(t, h.state.Snapshot()))
}
