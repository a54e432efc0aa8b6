// Package logs serves the search for the log lines of one request on all nodes.
package logs

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/limit"
	"ecs/control/relay"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Backend searches the recent log lines of all nodes; see relay.Logs.
type Backend interface {
	Logs(ctx context.Context, search relay.LogSearch) api.LogList
}

// Resource serves /v2/logs.
type Resource struct {
	*route.Env
	Logs    Backend
	Callers *limit.Callers
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/logs", Role: access.Run, Handle: h.search, Query: "cid limit"},
	}
}

// search serves GET /v2/logs: log lines of the caller's own requests from all nodes, and of
// everybody's requests for an operator.
func (h *Resource) search(w http.ResponseWriter, r *route.Request) (err error) {
	search := relay.LogSearch{CID: r.Query.Get("cid"), Owner: r.Caller.Owner}
	if !route.ValidID(search.CID) {
		return route.BadParameter("cid", "must be a correlation id: 1 to 64 letters, digits, '.', '_' and '-'")
	}
	if search.Lines, err = r.Limit(api.DefaultLogLines, api.MaxLogLines); err != nil {
		return err
	}
	if r.IsOperator() {
		search.Owner = "" // search the lines of all owners
	}
	end, err := h.Callers.Search(r.Caller, time.Now())
	if err != nil {
		return err
	}
	defer end()
	found := h.Logs.Logs(r.Context(), search)
	if r.IsOperator() {
		for _, line := range found.Lines {
			h.auditLine(r, line)
		}
	}
	return route.WriteJSON(w, http.StatusOK, found)
}

// auditLine records the read of a line that concerns another owner. The lines of agents name only the task.
func (h *Resource) auditLine(r *route.Request, line []byte) {
	var about struct{ Owner, Task string }
	_ = json.Unmarshal(line, &about) // a field of another type stays empty
	if t := h.State.Snapshot().Task(task.ID(about.Task)); t != nil {
		about.Owner = t.Owner
	}
	if about.Owner != "" {
		h.Audit.Read(r, about.Owner, "task", about.Task)
	}
}
