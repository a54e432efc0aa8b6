package sandboxes

import (
	"cmp"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/sandbox/interpreter"
	"ecs/internal/sandbox"
	"ecs/proto/api"
)

// runCode serves POST /v2/tasks/{id}/code.
func (h *Resource) runCode(w http.ResponseWriter, r *route.Request, box container) error {
	q, err := route.Parse(r, codec.ParseCode)
	if err != nil {
		return err
	}
	code := interpreter.Code{Text: q.Code, Language: q.Language, Context: q.Context, Create: true, Env: q.Env,
		Timeout: cmp.Or(time.Duration(q.Timeout), api.DefaultCodeTimeout)}
	r.Details = h.Audit.CommandDetails(code.AsCommand())
	h.Audit.Begun(r)
	return h.Sandboxes.Interpreter.In(box.task).Collect(r.Context(), code, func(result *api.CodeResult) error {
		return route.WriteJSON(w, http.StatusOK, result)
	})
}

// removeCodeContext serves DELETE /v2/tasks/{id}/code/{context}.
func (h *Resource) removeCodeContext(w http.ResponseWriter, r *route.Request, box container) error {
	err := h.Sandboxes.Interpreter.In(box.task).Remove(r.Context(), r.PathValue("context"))
	if sandbox.RefusedAs(err, sandbox.NoCommand) {
		err = nil
	}
	return route.NoContent(w, err)
}
