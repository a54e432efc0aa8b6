package sandboxes

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"unicode"

	"ecs/control/view"
	"ecs/internal/task"
	"ecs/internal/text"
	"ecs/proto/api"
)

// maxWarning limits a warning, in bytes. Some proxies allow only 4 KiB for all headers of a response.
const maxWarning = 1500

// warningOf returns the warning for the callers of a task, or "". The text may have names of the task's files, so
// everything but printable ASCII is escaped.
func (h *Resource) warningOf(t *task.Task) string {
	var safe strings.Builder
	for _, c := range cmp.Or(t.SaveWarning(h.Now()), h.Sandboxes.Pauses.Warning(t)) {
		if c <= unicode.MaxASCII && unicode.IsPrint(c) {
			safe.WriteRune(c)
		} else {
			safe.WriteString(text.Escaped(string(c)))
		}
	}
	return safe.String()[:min(safe.Len(), maxWarning)]
}

// setWarning makes the header api.HeaderWarning of a response agree with the current state of a task.
func (h *Resource) setWarning(w http.ResponseWriter, id task.ID) {
	w.Header().Del(api.HeaderWarning)
	t := h.State.Snapshot().Task(id)
	if t == nil {
		return
	}
	if warning := h.warningOf(t); warning != "" {
		w.Header().Set(api.HeaderWarning, warning)
	}
}

// sendWarnings sends each new warning of a task as an event, until ctx ends. known is the warning in the header.
func (h *Resource) sendWarnings(ctx context.Context, t *task.Task, known string, lines *outputLines) {
	_, _ = h.State.AwaitTask(ctx, t, view.Wait{}, func(t *task.Task) bool {
		warning := h.warningOf(t)
		if warning != known && warning != "" {
			_ = lines.send(api.ExecEvent{Warning: warning}) // A client that has disconnected ends ctx.
		}
		known = warning
		return false
	})
}
