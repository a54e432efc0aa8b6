// Package sandboxes serves the calls into a running task: commands, code, processes, files and ports. The helper in the
// task's container has all their state.
package sandboxes

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/stream"
	"ecs/control/limit"
	"ecs/control/sandbox/tunnel"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Resource serves the routes below /v2/tasks/{id} that call into the container.
type Resource struct {
	*route.Env
	Attachments *stream.Attachments
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	small := route.BodyLimit{Bytes: api.MaxBodyV1, Drained: true}
	upload := route.BodyLimit{Bytes: math.MaxInt64, Streamed: true, Drained: true}
	return []route.Route{
		{Method: "POST", Path: "/v2/tasks/:id/exec", Role: access.Run, Handle: h.inside(h.start), Query: "wait", Body: route.Code},
		{Method: "GET", Path: "/v2/tasks/:id/exec", Role: access.Run, Handle: h.inside(h.list)},
		{Method: "GET", Path: "/v2/tasks/:id/exec/:name", Role: access.Run, Handle: h.inside(h.get), Query: "wait"},
		{Method: "GET", Path: "/v2/tasks/:id/exec/:name/output", Role: access.Run, Handle: h.inside(h.follow), Query: "stdout stderr reader", NoHead: true},
		{Method: "POST", Path: "/v2/tasks/:id/exec/:name/input", Role: access.Run, Handle: h.inside(h.input), Query: "offset close", Body: upload, Audit: route.AuditNever},
		{Method: "POST", Path: "/v2/tasks/:id/exec/:name/signal", Role: access.Run, Handle: h.inside(h.signal), Body: small},
		{Method: "POST", Path: "/v2/tasks/:id/exec/:name/resize", Role: access.Run, Handle: h.inside(h.resize), Body: small, Audit: route.AuditNever},
		{Method: "POST", Path: "/v2/tasks/:id/code", Role: access.Run, Handle: h.inside(h.runCode), Body: route.Code},
		{Method: "DELETE", Path: "/v2/tasks/:id/code/:context", Role: access.Run, Handle: h.inside(h.removeCodeContext)},
		{Method: "GET", Path: "/v2/tasks/:id/processes", Role: access.Run, Handle: h.inside(h.processes)},
		{Method: "POST", Path: "/v2/tasks/:id/processes/:pid/signal", Role: access.Run, Handle: h.inside(h.signalProcess), Body: small},
		{Method: "GET", Path: "/v2/tasks/:id/file", Role: access.Run, Handle: h.inside(h.read), Query: "path user", NoHead: true, Audit: route.AuditAlways},
		{Method: "PUT", Path: "/v2/tasks/:id/file", Role: access.Run, Handle: h.inside(h.write), Query: "path user mode", Body: upload},
		{Method: "DELETE", Path: "/v2/tasks/:id/file", Role: access.Run, Handle: h.inside(h.remove), Query: "path user"},
		{Method: "GET", Path: "/v2/tasks/:id/stat", Role: access.Run, Handle: h.inside(h.stat), Query: "path user"},
		{Method: "GET", Path: "/v2/tasks/:id/directory", Role: access.Run, Handle: h.inside(h.directory), Query: "path user depth"},
		{Method: "GET", Path: "/v2/tasks/:id/archive", Role: access.Run, Handle: h.inside(h.pack), Query: "path user follow", NoHead: true, Audit: route.AuditAlways},
		{Method: "PUT", Path: "/v2/tasks/:id/archive", Role: access.Run, Handle: h.inside(h.unpack), Query: "path user", Body: upload},
		{Method: "GET", Path: "/v2/tasks/:id/ports/:port", Role: access.Run, Handle: h.inside(h.connect), NoHead: true, Audit: route.AuditAlways},
	}
}

// container is the task of a request, with the client for calls into it.
type container struct {
	sandbox.Client
	task *task.Task
}

// inside returns a handler that finds the caller's task, calls serve, and converts the errors of its calls.
func (h *Resource) inside(serve func(http.ResponseWriter, *route.Request, container) error) route.Handler {
	return func(w http.ResponseWriter, r *route.Request) error {
		t, err := h.State.FindOwnTask(r, r.PathValue("id"))
		if err != nil {
			return err
		}
		r.Task = t.ID
		if !t.Spec.Exec && t.Ending() {
			return h.Sandboxes.Dialer.NotRunning(t.ID, t)
		}
		if !t.Spec.Exec {
			return &api.Problem{Code: api.CodeNoExec, Task: string(t.ID),
				Detail: `the task takes no commands, files or connections while it runs; submit it with "exec":true or "idle":true`}
		}
		if err := h.tellRollback(r, t); err != nil {
			return err
		}
		r.RemoveDeadline()
		h.setWarning(w, t.ID)
		if err = h.awaitRestart(r, t); err == nil {
			err = serve(w, r, container{h.Sandboxes.Dialer.Client(t), t})
		}
		if refused, ok := errors.AsType[*sandbox.Error](err); ok && refused.Kind == sandbox.NoCommand {
			if now := h.State.Snapshot().Task(t.ID); now != nil && now.OutlivedContainer() {
				refused.Message += "; the sandbox was paused or moved, which has ended all earlier commands"
			}
		}
		err = tunnel.Problem(err)
		h.noteCutOff(r, t, err)
		return err
	}
}

// tellRollback fails the first call after a rollback. Connections to ports and calls about an earlier command do not count,
// because clients make them in the background and may drop their errors.
func (h *Resource) tellRollback(r *route.Request, t *task.Task) error {
	if r.PathValue("name") != "" || r.PathValue("port") != "" {
		return nil
	}
	err := h.Sandboxes.Lifecycle.TellRollback(r.Context(), t)
	switch {
	case !errors.Is(err, &api.Problem{Code: api.CodeRolledBack}):
	case t.NeedsResume() && t.Paused.Cause == task.PauseLost:
		return state.ErrPaused(t) // it names the time too, and clients know that they have to resume
	case r.Header.Get(api.HeaderRepeatedAfter) != "": // the saved files may have the effect of the first try
		return &api.Problem{Code: api.CodeRestarted, Task: string(t.ID), Detail: t.Rollback.Explain()}
	}
	return err
}

// noteCutOff counts the error of a command or a write as the report of the move or pause that has cut it off. Its caller
// learns from that error that the processes have ended, and would not expect the next try to fail too.
func (h *Resource) noteCutOff(r *route.Request, before *task.Task, err error) {
	if r.Method == http.MethodGet || !errors.Is(err, &api.Problem{Code: api.CodeRestarted}) {
		return
	}
	now := h.State.Snapshot().Task(before.ID)
	if now != nil && now.RolledBackSince(before) && now.Rollback.FilesKept {
		_ = h.tellRollback(r, now) // The caller gets err instead.
	}
}

// awaitRestart fails a call that has had to wait for a start command which has failed. Calls about an earlier command do not
// count, as in tellRollback. Nor do the lists that show what a slow start is doing, or repeated requests that may not resume the sandbox.
func (h *Resource) awaitRestart(r *route.Request, t *task.Task) error {
	lists := r.Method == http.MethodGet && (strings.HasSuffix(r.Route.Path, "/exec") || strings.HasSuffix(r.Route.Path, "/processes"))
	if lists || r.PathValue("name") != "" || t.Paused != nil && r.Header.Get(api.HeaderRepeatedAfter) != "" {
		return nil
	}
	return h.Sandboxes.Launcher.AwaitRestart(r.Context(), t, time.Now().Add(h.Sandboxes.Dialer.Limits.Reply))
}

// connect serves GET /v2/tasks/{id}/ports/{port}, a WebSocket.
func (h *Resource) connect(w http.ResponseWriter, r *route.Request, box container) error {
	number, err := strconv.ParseUint(r.PathValue("port"), 10, 16)
	if err != nil || number == 0 {
		return route.BadParameter("port", "must be a number between 1 and 65535")
	}
	return h.Attachments.ServePort(w, r.Request, r.Caller.Owner, func() (stream.Port, error) {
		port, err := h.Sandboxes.Dialer.DialPort(r.Context(), box.task, uint16(number))
		if err == nil {
			h.Audit.Begun(r)
		} else if closed, ok := errors.AsType[*sandbox.Error](err); ok && closed.Kind == sandbox.PortClosed {
			if why := h.Sandboxes.Launcher.WhyNoServer(r.Context(), box.task.ID); why != "" {
				closed.Message += ". " + why
			}
		}
		return port, err
	})
}

// answerMemory counts an answer of unknown size against the budget while it grows.
type answerMemory struct {
	budget      *limit.Budget
	owner       string
	instead     string // the advice in a refusal
	size, steps int
}

const (
	// freeMemory is the size of answers that are never refused, and memoryStep how much is reserved at once.
	freeMemory = 16 << 10
	memoryStep = 128 << 10
)

func (m *answerMemory) grow(n int) error {
	for m.size += n; m.size > freeMemory+m.steps*memoryStep; m.steps++ {
		if !m.budget.Reserve(m.owner, memoryStep) {
			return m.budget.Refusal(m.owner, route.AnswerMemory, m.instead)
		}
	}
	return nil
}

func (m *answerMemory) release() {
	for m.size = 0; m.steps > 0; m.steps-- {
		m.budget.Release(m.owner, memoryStep)
	}
}

// maxListBytes limits the JSON of a list that a helper has sent.
const maxListBytes = 32 << 20

// jsonList builds an answer whose only member is a list that comes from a helper.
type jsonList struct {
	memory answerMemory
	text   []byte
}

func newJSONList(budget *limit.Budget, r *route.Request, member string) *jsonList {
	return &jsonList{memory: answerMemory{budget: budget, owner: r.Caller.Owner, instead: "try again"}, text: []byte(`{"` + member + `":[`)}
}

func (l *jsonList) add(element any) error {
	text, err := json.Marshal(element)
	if err != nil {
		return err
	}
	if most := min(maxListBytes, l.memory.budget.Most()/2); int64(len(l.text)+len(text)) > most {
		return route.Refusal(api.CodeBadRequest, fmt.Sprintf("the list has more than %s; ask for a part of it", api.Size(most)))
	}
	if l.memory.size > 0 {
		l.text = append(l.text, ',')
	}
	l.text = append(l.text, text...)
	return l.memory.grow(len(text) + 1)
}

func (l *jsonList) write(w http.ResponseWriter) error {
	l.text = append(l.text, "]}\n"...)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(l.text)))
	w.WriteHeader(http.StatusOK)
	_, _ = w.Write(l.text) // an error means that the client has disconnected
	return nil
}
