package api

import (
	"context"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/julienschmidt/httprouter"

	"ecs/internal/task"
	"ecs/proto/api"
)

// HealthChecker checks whether this node can accept tasks and answer requests.
type HealthChecker interface {
	Health(ctx context.Context) Health
}

// Health reports whether this node can accept tasks and answer requests.
type Health struct {
	Ready   bool
	Reasons []string // why the node is not ready, for operators
	Checks  []Check  // raft, gossip, disk, certificate, ...
	// Warnings are texts for operators about problems that could make the node unready.
	Warnings []string
}

// Check is the result of one health check.
type Check struct {
	Name   string
	OK     bool
	Detail string
}

// healthTimeout limits how long a health check takes, so that it answers before the
// timeout of the load balancer.
const healthTimeout = 2 * time.Second

// NewHealth returns the handler for the port of load balancers. It needs no
// authentication and exposes no details.
//
// /_only_for_lb_health_check and /readyz return 200 if the node can accept tasks and
// answer requests, else 503 with the reasons. Warnings do not change the status. /livez
// returns 200 if the process answers.
func NewHealth(c HealthChecker) http.Handler {
	ready := func(w http.ResponseWriter, r *http.Request, _ httprouter.Params) {
		ctx, cancel := context.WithTimeout(r.Context(), healthTimeout)
		defer cancel()
		health := c.Health(ctx)
		if !health.Ready {
			writeHealth(w, http.StatusServiceUnavailable, api.Health{Reasons: health.Reasons, Warnings: health.Warnings})
			return
		}
		writeHealth(w, http.StatusOK, api.Health{Ready: true, Warnings: health.Warnings})
	}
	router := httprouter.New()
	router.RedirectTrailingSlash, router.RedirectFixedPath = false, false
	for _, method := range []string{http.MethodGet, http.MethodHead} {
		router.Handle(method, "/_only_for_lb_health_check", ready)
		router.Handle(method, "/readyz", ready)
		router.Handle(method, "/livez", func(w http.ResponseWriter, _ *http.Request, _ httprouter.Params) {
			writeHealth(w, http.StatusOK, map[string]bool{"alive": true})
		})
	}
	return router
}

func writeHealth(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Cache-Control", "no-store")
	_ = writeJSON(w, status, body) // strings and booleans can always be encoded
}

// statusHandler serves the routes that describe this node: the index, the metrics, and the
// version and health in API v1.
type statusHandler struct {
	version   string
	dashboard bool // there is one
	cluster   HealthChecker
	state     *stateView
	exporter  http.Handler // of the metrics
}

// index serves GET /. Browsers are redirected to the dashboard; other clients get an
// overview of the API.
func (h *statusHandler) index(w http.ResponseWriter, r *http.Request) error {
	v := api.Index{Version: h.version, Documentation: "/docs", OpenAPI: "/openapi.yaml"}
	if h.dashboard {
		v.Dashboard = PagesPath
		w.Header().Set("Vary", "Accept")
		if strings.Contains(r.Header.Get("Accept"), "text/html") {
			http.Redirect(w, r, PagesPath, http.StatusSeeOther)
			return nil
		}
	}
	return writeJSON(w, http.StatusOK, v)
}

// metrics serves GET /metrics.
func (h *statusHandler) metrics(w http.ResponseWriter, r *http.Request) error {
	h.exporter.ServeHTTP(w, r)
	return nil
}

// versionV1 serves GET /v1.1/_version.
func (h *statusHandler) versionV1(w http.ResponseWriter, r *http.Request) error {
	return writeJSON(w, http.StatusOK, api.VersionV1{Version: h.version, Links: self(w, r)})
}

// noopV1 serves GET /v1.1/_noop.
func (h *statusHandler) noopV1(w http.ResponseWriter, r *http.Request) error {
	return writeJSON(w, http.StatusOK, api.NoopV1{Links: self(w, r)})
}

// self returns a link to the request's own address and sets the Location header to it, as
// API v1 requires.
func self(w http.ResponseWriter, r *http.Request) api.Links {
	scheme := "http"
	if exchangeOf(r).secure {
		scheme = "https"
	}
	href := scheme + "://" + r.Host + r.URL.Path
	w.Header().Set("Location", href)
	return api.Links{Self: api.Link{Href: href}}
}

const (
	green = "green"
	red   = "red"
)

func colour(ok bool) string {
	if ok {
		return green
	}
	return red
}

// healthV1 serves GET /v1.1/_health. It is red if no agent accepts tasks or this node is
// not ready. Single parts may be red without that.
func (h *statusHandler) healthV1(w http.ResponseWriter, r *http.Request) error {
	quick := true
	switch q := r.URL.Query(); {
	case !q.Has("quick"), q.Get("quick") == "true":
	case q.Get("quick") == "false":
		quick = false
	default:
		return badParameter("quick", "must be true or false")
	}
	ctx, cancel := context.WithTimeout(r.Context(), healthTimeout)
	defer cancel()
	health, engines := h.cluster.Health(ctx), h.engines()
	ok := health.Ready && engines.accepting > 0
	v := api.HealthV1{Status: colour(ok), Details: map[string]api.HealthPartV1{}, Links: self(w, r)}
	if !quick {
		if isOperator(r) { // the others do not learn the names of nodes
			maps.Copy(engines.details, engines.agents)
		}
		v.Details["docker remote api"] = api.HealthPartV1{Status: colour(engines.working > 0), Details: engines.details}
		for _, c := range health.Checks {
			if !isOperator(r) {
				c.Detail = ""
			}
			v.Details[c.Name] = api.HealthPartV1{Status: colour(c.OK), Details: details(c.Detail)}
		}
	}
	status := http.StatusOK
	if !ok {
		status = http.StatusServiceUnavailable
	}
	return writeJSON(w, status, v)
}

func details(text string) map[string]string {
	if text == "" {
		return nil
	}
	return map[string]string{"detail": text}
}

// engines summarizes the container engines of all agents.
type engines struct {
	accepting int // agents that accept new tasks
	working   int // agents whose engine works
	details   map[string]string
	agents    map[string]string // a part of the details for operators
}

// maxEngines limits how many agents a health answer lists.
const maxEngines = 100

func (h *statusHandler) engines() engines {
	e := engines{details: make(map[string]string), agents: make(map[string]string)}
	versions := 0
	for n := range h.state.Snapshot().Nodes() {
		if n.Status == task.Left || n.Status == task.Lost {
			continue
		}
		if n.AcceptsTasks() {
			e.accepting++
		}
		about := n.Engine
		if n.Unfit != "" {
			about = red + ": " + n.Unfit
		} else {
			e.working++
		}
		if n.Engine != "" {
			versions++
		}
		if len(e.agents) < maxEngines {
			e.agents["agent "+string(n.ID)] = about
		}
	}
	e.details["connectivity"] = colour(e.working > 0)
	e.details["api version"] = colour(versions > 0)
	return e
}
