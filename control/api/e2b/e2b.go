// Package e2b serves the clients of E2B, a service for sandboxes. A sandbox is an idle task, and its metadata are
// the task's labels. The package keeps no state apart from caches.
//
// E2B has two protocols, which share one address here. The lifecycle calls are JSON over HTTP, and
// carry an API key. The calls into a sandbox are Connect RPC, except for the contents of files, and
// carry the sandbox's access token. docs/e2b.md lists what differs.
package e2b

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/julienschmidt/httprouter"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/api/tunnel"
	"ecs/control/auth"
	"ecs/control/sandbox/interpreter"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/portdomain"
	"ecs/internal/task"
)

// The headers with the credentials of a request, and with the sandbox that it enters.
const (
	headerKey     = "X-Api-Key"
	headerToken   = "X-Access-Token"
	headerSandbox = porttoken.HeaderTask
	headerPort    = porttoken.HeaderPort
)

const (
	// envdVersion tells clients which features of envd, the server inside E2B's sandboxes, they may use. Later versions have metadata of files.
	envdVersion = "0.5.7"
	// maxBody limits every request that is not an upload.
	maxBody = 1 << 20
)

// Backend changes tasks; see intake.Intake.
type Backend interface {
	Stop(ctx context.Context, id task.ID, owner string, outcome task.Outcome, reason string, grace time.Duration) (*task.Task, error)
	MoveDeadline(ctx context.Context, move state.MoveDeadline) (*task.Task, error)
}

// Resource serves both protocols.
type Resource struct {
	*route.Env
	Tasks  Backend
	Saver  Saver
	Meter  Meter
	Hosts  HostSetter
	Dialer *tunnel.Dialer
	Gate   *route.Gate
	Tokens auth.Signer

	Interpreter *interpreter.Service
}

// Lifecycle returns the protocol that creates, shows, saves and ends sandboxes.
func (h *Resource) Lifecycle() route.Protocol {
	routes := []route.Route{{Method: "GET", Path: "/snapshots", Handle: h.listSnapshots}}
	for _, all := range []string{"/sandboxes", "/v2/sandboxes"} { // newer clients put /v2 before the paths
		routes = append(routes, []route.Route{
			{Method: "POST", Path: all, Handle: h.create},
			{Method: "GET", Path: all, Handle: h.list},
			{Method: "GET", Path: all + "/:id", Handle: h.get},
			{Method: "DELETE", Path: all + "/:id", Handle: h.kill, Frees: true},
			{Method: "POST", Path: all + "/:id/connect", Handle: h.connect},
			{Method: "POST", Path: all + "/:id/timeout", Handle: h.setTimeout},
			{Method: "POST", Path: all + "/:id/pause", Handle: h.pause},
			{Method: "POST", Path: all + "/:id/resume", Handle: h.resume},
			{Method: "POST", Path: all + "/:id/fork", Handle: h.fork},
			{Method: "POST", Path: all + "/:id/snapshots", Handle: h.createSnapshot},
			{Method: "GET", Path: all + "/:id/metrics", Handle: metrics(h)},
			{Method: "PUT", Path: all + "/:id/network", Handle: networkUpdater{h}.update},
			{Method: route.AnyMethod, Path: all + "/:id/logs", Handle: refuseLogs},
		}...)
	}
	return h.protocol(isLifecycle, routes)
}

// Inside returns the protocol for calls into a sandbox.
func (h *Resource) Inside() route.Protocol {
	const all = route.AnyMethod // Connect refuses the wrong methods by itself
	return newSigners(h).accept(h.protocol(enters, slices.Concat(h.codeRoutes(), []route.Route{
		{Method: "GET", Path: "/health", Handle: h.health},
		{Method: "GET", Path: "/files", Handle: h.download, Audit: route.AuditAlways},
		{Method: "POST", Path: "/files", Handle: h.upload, Body: route.BodyLimit{Bytes: math.MaxInt64, Within: time.Hour}},
		{Method: all, Path: processService + "Start", Handle: streaming(h, call.start)},
		{Method: all, Path: processService + "Connect", Handle: streaming(h, call.connect)},
		{Method: all, Path: processService + "List", Handle: unary(h, call.list), Frees: true},
		{Method: all, Path: processService + "SendSignal", Handle: unary(h, call.sendSignal), Frees: true},
		{Method: all, Path: processService + "SendInput", Handle: unary(h, call.sendInput), Audit: route.AuditNever},
		{Method: all, Path: processService + "Update", Handle: unary(h, call.update), Audit: route.AuditNever},
		{Method: all, Path: processService + "CloseStdin", Handle: unary(h, call.closeStdin)},
		{Method: all, Path: filesService + "Stat", Handle: unary(h, call.stat)},
		{Method: all, Path: filesService + "MakeDir", Handle: unary(h, call.makeDir)},
		{Method: all, Path: filesService + "Move", Handle: unary(h, call.move)},
		{Method: all, Path: filesService + "Remove", Handle: unary(h, call.remove)},
		{Method: all, Path: filesService + "ListDir", Handle: unary(h, call.listDir)},
		{Method: all, Path: filesService + "WatchDir", Handle: watching(h)},
		{Method: all, Path: filesService + "CreateWatcher", Handle: unary(h, call.createWatcher)},
		{Method: all, Path: filesService + "GetWatcherEvents", Handle: unary(h, call.getWatcherEvents), Audit: route.AuditNever},
		{Method: all, Path: filesService + "RemoveWatcher", Handle: unary(h, call.removeWatcher)},
	})))
}

func (h *Resource) protocol(owns func(*http.Request) bool, routes []route.Route) route.Protocol {
	for i, rt := range routes {
		routes[i] = complete(rt)
	}
	return route.Protocol{Owns: owns, Identify: h.identify, Refuse: h.refuse, Routes: routes,
		Unknown: complete(route.Route{Path: route.Unrouted, Handle: serveUnknown})}
}

// complete adds what all routes have in common. Unless a route has a limit of its own, its whole body is read before
// its handler is called, so that the time limit of the body does not apply to the call.
func complete(rt route.Route) route.Route {
	serve := rt.Handle
	rt.Role, rt.Query, rt.Name = access.Run, route.AnyQuery, strings.Replace(rt.Path, ":id", "{id}", 1)
	rt.Body = cmp.Or(rt.Body, route.BodyLimit{Bytes: maxBody, ReadAtOnce: true})
	rt.Body.Drained, rt.Body.DrainedWhole = true, true
	rt.Handle = func(w http.ResponseWriter, r *route.Request) error {
		if port := r.Header.Get(headerPort); port != "" && port != strconv.Itoa(portdomain.EnvdPort) && port != strconv.Itoa(portdomain.InterpreterPort) {
			return invalid("the header %s must be the number of a port, and needs %s", headerPort, headerSandbox)
		}
		if rt.Body.ReadAtOnce {
			body, err := r.ReadBody()
			if err != nil {
				return err
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		return serve(w, r)
	}
	return rt
}

// lacking names the unsupported features of E2B that have their own URL paths. The key is the first element of the path.
var lacking = map[string]string{
	"volumes":       "volumes",
	"volumecontent": "volumes",
	"secrets":       "stored secrets; pass them in envs",
}

// root returns the first element of a path, apart from a version.
func root(path string) string {
	for _, version := range []string{"/v2/", "/v3/", "/"} {
		if rest, ok := strings.CutPrefix(path, version); ok {
			first, _, _ := strings.Cut(rest, "/")
			return first
		}
	}
	return ""
}

func isLifecycle(r *http.Request) bool {
	first := root(r.URL.Path)
	return (first == "sandboxes" || first == "snapshots" || lacking[first] != "") && !enters(r)
}

// enters reports whether a request is a call into a sandbox, and not a lifecycle call.
func enters(r *http.Request) bool {
	return r.Header.Get(headerSandbox) != "" || isRPC(r) || slices.Contains([]string{"/files", "/health"}, r.URL.Path)
}

func isRPC(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, processService) || strings.HasPrefix(r.URL.Path, filesService)
}

func refuseLogs(http.ResponseWriter, *route.Request) error { return unsupported("logs of a sandbox") }

func serveUnknown(w http.ResponseWriter, r *route.Request) error {
	switch clean := httprouter.CleanPath(r.URL.Path); {
	case clean != r.URL.Path: // a client whose base URL ends with a slash may send a double slash
		http.Redirect(w, r.Request, (&url.URL{Path: clean, RawQuery: r.URL.RawQuery}).String(), http.StatusTemporaryRedirect)
		return nil
	case !enters(r.Request):
		return unsupported(cmp.Or(lacking[root(r.URL.Path)], "this call of E2B's API"))
	}
	return unsupported("this call into a sandbox")
}
