// Package network shows and changes what a task may reach.
package network

import (
	"net/http"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/internal/access"
)

// Resource serves /v2/tasks/{id}/network.
type Resource struct{ *route.Env }

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/tasks/:id/network", Role: access.Read, Handle: h.get},
		{Method: "PUT", Path: "/v2/tasks/:id/network", Role: access.Run, Handle: h.put, Body: route.UpTo(1 << 20)},
	}
}

// get serves GET /v2/tasks/{id}/network.
func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil { // the list may just have been changed through another node
		return err
	}
	t, err := h.State.FindTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.Task = t.ID
	shown, err := h.Sandboxes.Network.Show(r.Context(), t)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, shown)
}

// put serves PUT /v2/tasks/{id}/network.
func (h *Resource) put(w http.ResponseWriter, r *route.Request) error {
	allowed, err := route.Parse(r, codec.ParseNetworkChange)
	if err != nil {
		return err
	}
	t, err := h.State.FindOwnTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.Task, r.Details = t.ID, route.HostDetails(allowed)
	shown, err := h.Sandboxes.Network.SetHosts(r.Context(), t, allowed)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, shown)
}
