package api

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/julienschmidt/httprouter"

	"ecs/control/api/docs"
	"ecs/internal/access"
	"ecs/proto/api"
)

// handle serves one route. The router answers with the problem for the error that it returns.
// After it has started its answer, it must return nil or panic with http.ErrAbortHandler.
type handle func(w http.ResponseWriter, r *http.Request) error

type route struct {
	method, path string
	handle       handle
	open         bool // needs no key
}

// resources has the handler of each resource.
type resources struct {
	status      *statusHandler
	tasks       *taskHandler
	batches     *batchHandler
	v1          *v1Handler
	output      *outputHandler
	input       *inputHandler
	sandboxes   *sandboxes
	commands    *commandHandler
	files       *fileHandler
	ports       *portHandler
	nodes       *nodeHandler
	overview    *overviewHandler
	links       *linkHandler
	containers  *containerHandler
	images      *imageHandler
	cluster     *clusterHandler
	settings    *settingsHandler
	usage       *usageHandler
	removal     *removalHandler
	keys        *keyHandler
	tokens      *tokenHandler
	join        *joinHandler
	revocations *revocationHandler
	logs        *logHandler
	webhooks    *webhookHandler
	store       *storeHandler
}

// routes returns all routes. openapi.yaml describes them, and roleFor says who may use them.
func (h resources) routes() []route {
	const get, post, del = http.MethodGet, http.MethodPost, http.MethodDelete
	inside := h.sandboxes.serve
	list := []route{
		{get, "/", h.status.index, true},
		{get, "/docs", docs.ServePage, true},
		{get, "/openapi.yaml", docs.ServeOpenAPI, true},
		{get, "/metrics", h.status.metrics, false},

		{post, "/v2/tasks", h.tasks.submit, false},
		{get, "/v2/tasks", h.tasks.list, false},
		{get, "/v2/tasks/:id", h.tasks.get, false},
		{del, "/v2/tasks/:id", noBody(noQuery(h.removal.remove)), false},
		{post, "/v2/tasks/:id/cancel", h.tasks.cancel, false},
		{post, "/v2/tasks/:id/deadline", noQuery(h.tasks.moveDeadline), false},
		{get, "/v2/tasks/:id/output", h.output.raw, false},
		{get, "/v2/tasks/:id/outputs", noQuery(h.output.archive), false},
		{get, "/v2/tasks/:id/events", noQuery(h.output.events), false},
		{get, "/v2/tasks/:id/attach", h.input.attach, false},
		{http.MethodPut, "/v2/tasks/:id/files", noQuery(h.input.sendFiles), false},

		{post, "/v2/tasks/:id/exec", inside(h.commands.start), false},
		{get, "/v2/tasks/:id/exec", noQuery(inside(h.commands.list)), false},
		{get, "/v2/tasks/:id/exec/:name", inside(h.commands.get), false},
		{get, "/v2/tasks/:id/exec/:name/output", inside(h.commands.follow), false},
		{post, "/v2/tasks/:id/exec/:name/input", inside(h.commands.input), false},
		{post, "/v2/tasks/:id/exec/:name/signal", noQuery(inside(h.commands.signal)), false},
		{post, "/v2/tasks/:id/exec/:name/resize", noQuery(inside(h.commands.resize)), false},
		{get, "/v2/tasks/:id/processes", noQuery(inside(h.commands.processes)), false},
		{post, "/v2/tasks/:id/processes/:pid/signal", noQuery(inside(h.commands.signalProcess)), false},
		{get, "/v2/tasks/:id/file", inside(h.files.read), false},
		{http.MethodPut, "/v2/tasks/:id/file", inside(h.files.write), false},
		{del, "/v2/tasks/:id/file", noBody(inside(h.files.remove)), false},
		{get, "/v2/tasks/:id/stat", inside(h.files.stat), false},
		{get, "/v2/tasks/:id/directory", inside(h.files.directory), false},
		{get, "/v2/tasks/:id/archive", inside(h.files.pack), false},
		{http.MethodPut, "/v2/tasks/:id/archive", inside(h.files.unpack), false},
		{get, "/v2/tasks/:id/ports/:port", noQuery(inside(h.ports.connect)), false},

		{post, "/v2/batches", noQuery(h.batches.submit), false},
		{get, "/v2/batches", h.batches.list, false},
		{get, "/v2/batches/:id", h.batches.get, false},
		{get, "/v2/batches/:id/results", h.batches.results, false},
		{http.MethodPut, "/v2/batches/:id/files", noQuery(h.batches.sendFiles), false},
		{post, "/v2/batches/:id/cancel", noBody(noQuery(h.batches.cancel)), false},
		{post, "/v2/batches/:id/retry", noBody(noQuery(h.batches.retry)), false},

		{get, "/v2/overview", h.overview.get, false},
		{get, "/v2/usage", h.usage.get, false},
		{post, "/v2/dashboard/links", noBody(noQuery(h.links.create)), false},

		{get, "/v2/nodes", noQuery(h.nodes.list), false},
		{get, "/v2/nodes/:id", h.nodes.get, false},
		{post, "/v2/nodes/:id/drain", noBody(h.nodes.drain(true)), false},
		{post, "/v2/nodes/:id/undrain", noBody(h.nodes.drain(false)), false},
		{post, "/v2/nodes/:id/leave", noBody(h.nodes.leave), false},
		{get, "/v2/containers", h.containers.list, false},
		{get, "/v2/images", h.images.list, false},
		{post, "/v2/images/warm", noQuery(h.images.warm), false},
		{get, "/v2/store", noQuery(h.store.get), false},
		{post, "/v2/store/check", noBody(noQuery(h.store.check)), false},
		{get, "/v2/cluster/sweep", noQuery(h.store.previewSweep), false},
		{post, "/v2/cluster/sweep", noBody(noQuery(h.store.sweep)), false},
		{get, "/v2/cluster", noQuery(h.cluster.get), false},
		{post, "/v2/cluster/snapshot", noBody(noQuery(h.cluster.snapshot)), false},
		{post, "/v2/cluster/gossip-key", noBody(noQuery(h.cluster.rotateGossipKey)), false},
		{get, "/v2/cluster/settings", noQuery(h.settings.get), false},
		{http.MethodPatch, "/v2/cluster/settings", noQuery(h.settings.change), false},
		{get, "/v2/cluster/upgrade", noQuery(h.cluster.upgrade), false},
		{post, "/v2/cluster/upgrade", noBody(noQuery(h.cluster.finalizeUpgrade)), false},

		{get, "/v2/keys", noQuery(h.keys.list), false},
		{post, "/v2/keys", noQuery(h.keys.create), false},
		{http.MethodPatch, "/v2/keys/:id", noQuery(h.keys.update), false},
		{del, "/v2/keys/:id", noBody(h.keys.revoke), false},
		{post, "/v2/join/tokens", noQuery(h.tokens.create), false},
		{get, "/v2/join/tokens", noQuery(h.tokens.list), false},
		{del, "/v2/join/tokens/:id", noBody(h.tokens.withdraw), false},
		{post, "/v2/join", encryptedOnly(noQuery(h.join.admit)), true},
		{get, "/v2/revocations", noQuery(h.revocations.list), false},
		{post, "/v2/revocations", noQuery(h.revocations.create), false},
		{get, "/v2/logs", h.logs.search, false},
		{get, "/v2/webhooks", h.webhooks.list, false},
		{del, "/v2/webhooks", noBody(h.webhooks.remove), false},
	}
	for _, version := range []string{"/v1.0", "/v1.1"} {
		run := h.v1.run(version == "/v1.0")
		list = append(list,
			route{post, version + "/tasks", run, false},
			route{post, version + "/tasks/", run, false},
			route{get, version + "/_version", h.status.versionV1, false},
			route{get, version + "/_noop", h.status.noopV1, false},
			route{get, version + "/_health", h.status.healthV1, false},
		)
	}
	return list
}

// roleFor returns the lowest role that may use a route. Routes that are not listed here
// need the role admin.
func roleFor(rt route) access.Role {
	read := rt.method == http.MethodGet
	under := func(prefix string) bool {
		return rt.path == prefix || strings.HasPrefix(rt.path, prefix+"/")
	}
	switch {
	case under("/v2/tasks"), under("/v2/batches"), under("/v1.0"), under("/v1.1"), under("/v2/logs"), under("/v2/webhooks"),
		under("/v2/overview"), under("/v2/usage"), under("/v2/dashboard"), rt.path == "/v2/store":
		return access.Run
	case under("/v2/nodes") && !strings.HasSuffix(rt.path, "/leave"), under("/v2/containers"), under("/v2/images"), under("/metrics"),
		under("/v2/store"), under("/v2/cluster") && read:
		return access.Operate
	case rt.path == "/v2/cluster/snapshot":
		return access.Backup
	case under("/v2/keys"), under("/v2/join"), under("/v2/revocations"): // join tokens admit nodes to the cluster
		return access.Admin
	}
	return access.Admin
}

// withoutHead has the routes for GET that have an effect, or whose answer has no end that is known.
var withoutHead = map[string]bool{
	"/v2/tasks/:id/events": true, "/v2/tasks/:id/attach": true, "/v2/tasks/:id/exec/:name/output": true,
	"/v2/tasks/:id/file": true, "/v2/tasks/:id/archive": true, "/v2/tasks/:id/ports/:port": true,
}

// isOperator reports whether the caller may see and stop the tasks of other keys.
func isOperator(r *http.Request) bool { return exchangeOf(r).principal.Role.May(access.Operate) }

// newRouter returns the router for the routes, and the paths that need
// no key. The router does not redirect similar paths, such as those with a trailing
// slash.
func newRouter(routes []route, problems *problemWriter) (*httprouter.Router, map[string]bool) {
	router := httprouter.New()
	router.RedirectTrailingSlash = false
	router.RedirectFixedPath = false
	router.NotFound = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		problems.fail(w, r, &api.Problem{Code: api.CodeNotFound, Detail: "there is no such path; see /docs"})
	})
	router.MethodNotAllowed = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		problems.fail(w, r, &api.Problem{Code: api.CodeNotAllowed, Detail: "this path only supports " + w.Header().Get("Allow")})
	})
	open := make(map[string]bool)
	for _, rt := range routes {
		served := serve(rt, problems)
		router.Handle(rt.method, rt.path, served)
		if rt.method == http.MethodGet && !withoutHead[rt.path] {
			router.Handle(http.MethodHead, rt.path, served)
		}
		if rt.open {
			open[rt.path] = true
		}
	}
	return router, open
}

// serve checks the caller's role, calls the handler of a route, and answers with its error.
func serve(rt route, problems *problemWriter) httprouter.Handle {
	need := roleFor(rt)
	return func(w http.ResponseWriter, r *http.Request, params httprouter.Params) {
		x := exchangeOf(r)
		x.route = rt.path
		if has := x.principal.Role; !rt.open && !has.May(need) {
			problems.fail(w, r, refusal(api.CodeForbidden, fmt.Sprintf("the key has the role %s; this request needs the role %s", has, need)))
			return
		}
		for _, p := range params {
			r.SetPathValue(p.Key, p.Value)
		}
		if err := rt.handle(w, r); err != nil {
			problems.fail(w, r, err)
		}
	}
}
