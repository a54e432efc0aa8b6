package v1

import (
	"maps"
	"net/http"

	"ecs/control/api/route"
	"ecs/internal/task"
	"ecs/proto/api"
)

// version serves GET /v1.1/_version.
func (h *Resource) version(w http.ResponseWriter, r *route.Request) error {
	return route.WriteJSON(w, http.StatusOK, api.VersionV1{Version: h.Version, Links: self(w, r)})
}

// noop serves GET /v1.1/_noop.
func (h *Resource) noop(w http.ResponseWriter, r *route.Request) error {
	return route.WriteJSON(w, http.StatusOK, api.NoopV1{Links: self(w, r)})
}

// self returns a link to the request's own address and sets the Location header to it, as
// API v1 requires.
func self(w http.ResponseWriter, r *route.Request) api.Links {
	scheme := "http"
	if r.Secure {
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

// health serves GET /v1.1/_health. The overall status is red if no agent accepts tasks or this node is not ready.
// Individual checks may be red while the overall status is green.
func (h *Resource) health(w http.ResponseWriter, r *route.Request) error {
	quick := true
	switch {
	case !r.Query.Has("quick"), r.Query.Get("quick") == "true":
	case r.Query.Get("quick") == "false":
		quick = false
	default:
		return route.BadParameter("quick", "must be true or false")
	}
	health, engines := h.Cluster.Health(), h.engines()
	ok := health.Ready && engines.accepting > 0
	v := api.HealthV1{Status: colour(ok), Details: map[string]api.HealthPartV1{}, Links: self(w, r)}
	if !quick {
		if r.IsOperator() { // only operators may see the names of nodes
			maps.Copy(engines.details, engines.agents)
		}
		v.Details["docker remote api"] = api.HealthPartV1{Status: colour(engines.working > 0), Details: engines.details}
		for _, c := range health.Checks {
			if !r.IsOperator() {
				c.Detail = ""
			}
			v.Details[c.Name] = api.HealthPartV1{Status: colour(c.OK), Details: details(c.Detail)}
		}
	}
	status := http.StatusOK
	if !ok {
		status = http.StatusServiceUnavailable
	}
	return route.WriteJSON(w, status, v)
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

func (h *Resource) engines() engines {
	e := engines{details: make(map[string]string), agents: make(map[string]string)}
	versions := 0
	for n := range h.State.Snapshot().Nodes() {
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

// maxEngines limits how many agents a health answer lists.
const maxEngines = 100
