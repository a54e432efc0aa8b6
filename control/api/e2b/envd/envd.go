// Package envd serves the calls that E2B's clients make to envd, the server for processes and files in E2B's own sandboxes. They
// are Connect RPC, except for the contents of files.
package envd

import (
	"errors"
	"log/slog"
	"math"
	"net/http"
	"path"
	"slices"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Resource serves the calls.
type Resource struct{ *e2b.Env }

// Protocol returns the routes of envd, and those of other services inside a sandbox.
func (h *Resource) Protocol(others []route.Route) route.Protocol {
	const all = route.AnyMethod // Connect refuses the wrong methods by itself
	return newSigners(h).accept(h.NewProtocol(e2b.Enters, slices.Concat(others, []route.Route{
		{Method: "GET", Path: "/health", Handle: h.health},
		{Method: "GET", Path: "/files", Handle: h.download, Audit: route.AuditAlways},
		{Method: "POST", Path: "/files", Handle: h.upload, Body: route.BodyLimit{Bytes: math.MaxInt64, Streamed: true}},
		{Method: all, Path: e2b.ProcessService + "Start", Handle: streaming(h, call.start)},
		{Method: all, Path: e2b.ProcessService + "Connect", Handle: streaming(h, call.connect)},
		{Method: all, Path: e2b.ProcessService + "List", Handle: unary(h, call.list), Frees: true},
		{Method: all, Path: e2b.ProcessService + "SendSignal", Handle: unary(h, call.sendSignal), Frees: true},
		{Method: all, Path: e2b.ProcessService + "SendInput", Handle: unary(h, call.sendInput), Audit: route.AuditNever, Body: e2b.LargeBody},
		{Method: all, Path: e2b.ProcessService + "Update", Handle: unary(h, call.update), Audit: route.AuditNever},
		{Method: all, Path: e2b.ProcessService + "CloseStdin", Handle: unary(h, call.closeStdin)},
		{Method: all, Path: e2b.FilesService + "Stat", Handle: unary(h, call.stat)},
		{Method: all, Path: e2b.FilesService + "MakeDir", Handle: unary(h, call.makeDir)},
		{Method: all, Path: e2b.FilesService + "Move", Handle: unary(h, call.move)},
		{Method: all, Path: e2b.FilesService + "Remove", Handle: unary(h, call.remove)},
		{Method: all, Path: e2b.FilesService + "ListDir", Handle: unary(h, call.listDir)},
		{Method: all, Path: e2b.FilesService + "WatchDir", Handle: watching(h)},
		{Method: all, Path: e2b.FilesService + "CreateWatcher", Handle: unary(h, call.createWatcher)},
		{Method: all, Path: e2b.FilesService + "GetWatcherEvents", Handle: unary(h, call.getWatcherEvents), Audit: route.AuditNever},
		{Method: all, Path: e2b.FilesService + "RemoveWatcher", Handle: unary(h, call.removeWatcher)},
	})))
}

// maxPath is how many bytes of a path the kernel accepts.
const maxPath = 4095

// empty is a message without members.
type empty struct{}

// call is one request into a sandbox.
type call struct {
	sandbox.Client
	*e2b.Env
	task    *task.Task
	request *route.Request
	user    string // the user in the sandbox; empty: the image's default user
}

// enter finds the sandbox that a request names.
func (h *Resource) enter(r *route.Request) (call, error) {
	t, err := h.Find(r, r.Header.Get(e2b.HeaderSandbox))
	if err == nil && t.Rollback.Untold() && reachesUser(r) {
		err = h.TellRollback(r, t)
	}
	if err == nil && reachesUser(r) {
		err = h.AwaitRestart(r, t)
	}
	user, _, _ := r.BasicAuth() // clients name the user in this way, without a password
	return call{Client: h.Sandboxes.Dialer.Client(t), Env: h.Env, task: t, request: r, user: user}, err
}

// reachesUser reports whether the sandbox's user would see the error of a request. Health checks, and calls about earlier commands
// and watches, are often made in the background. A signed URL may be in the hands of anybody.
func reachesUser(r *route.Request) bool {
	switch path.Base(r.URL.Path) {
	case "Start", "Stat", "MakeDir", "Move", "Remove", "ListDir", "WatchDir", "CreateWatcher":
		return true
	case "files":
		return !r.URL.Query().Has("signature")
	}
	return false
}

// health reports whether a sandbox runs. It calls into the sandbox, because the cluster may not know yet that the machine is lost. Like any
// call, this resumes a sandbox with autoResume; otherwise OpenAI's Python SDK would start a new session.
func (h *Resource) health(w http.ResponseWriter, r *route.Request) error {
	client, err := h.enter(r)
	if err != nil {
		return err
	}
	if !client.task.Moving() {
		_, err = client.List(r.Context())
	}
	if errors.Is(err, &api.Problem{Code: api.CodeRestarted}) {
		_, err = client.List(r.Context()) // this finds out whether it was paused or moved
	}
	if client.task.State == task.Running && errors.Is(err, &api.Problem{Code: api.CodeNotReady}) {
		err = nil // its files are being saved, or it has begun to move
	}
	return route.NoContent(w, err)
}

// auditFile notes a file for the audit record. If a request has several files, each gets a record.
func (c call) auditFile(at sandbox.Place) {
	if c.request.Details != nil {
		c.Audit.Begun(c.request)
	}
	c.request.Details = []slog.Attr{slog.String("file", at.Path[:min(len(at.Path), maxPath)]), slog.String("user", at.User[:min(len(at.User), maxPath)])}
}
