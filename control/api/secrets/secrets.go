// Package secrets serves the secrets that owners store. No route returns a value.
package secrets

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/secretform"
	"ecs/proto/api"
)

// Resource serves /v2/secrets.
type Resource struct{ *route.Env }

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/secrets", Role: access.Run, Handle: h.list, Query: "owner"},
		{Method: "PUT", Path: "/v2/secrets/:name", Role: access.Run, Handle: h.set, Body: route.UpTo(route.MaxSecretBody)},
		{Method: "DELETE", Path: "/v2/secrets/:name", Role: access.Run, Handle: h.remove, Query: "owner"},
	}
}

// list serves GET /v2/secrets.
func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	owner, err := route.OwnerIn(r)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	stored, list := h.State.Snapshot().Secrets(), api.SecretList{Secrets: []api.Secret{}}
	found := stored.Of(owner)
	if owner == history.AllOwners && r.Caller.Role == access.Admin {
		found = stored.All()
	}
	for s := range found {
		list.Secrets = append(list.Secrets, codec.RenderSecret(s))
	}
	return route.WriteJSON(w, http.StatusOK, list)
}

// set serves PUT /v2/secrets/{name}.
func (h *Resource) set(w http.ResponseWriter, r *route.Request) error {
	name, err := nameIn(r)
	if err != nil {
		return err
	}
	body, err := r.ReadBody()
	if err != nil {
		return err
	}
	value, binding, err := codec.ParseSecret(body)
	if err != nil {
		return err
	}
	stored, err := h.Secrets.Set(r, state.SetSecret{Secret: state.Secret{Name: name, Binding: binding}}, value)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, codec.RenderSecret(stored))
}

// remove serves DELETE /v2/secrets/{name}.
func (h *Resource) remove(w http.ResponseWriter, r *route.Request) error {
	name, errName := nameIn(r)
	owner, errOwner := route.OwnerIn(r)
	if err := cmp.Or(errName, errOwner); err != nil {
		return err
	}
	found, err := h.Secrets.Remove(r, owner, name)
	if err == nil && !found {
		return route.Refusal(api.CodeNotFound, fmt.Sprintf("%s has no secret %s; `ecsctl secrets ls` lists the names", route.OwnerText(r, owner), name))
	}
	if err == nil {
		uses := func(s *task.Spec) bool { return slices.Contains(s.SecretNames(), name) }
		route.NoteSchedules(w, h.State.Snapshot(), owner, "the secret "+name, uses)
	}
	return route.NoContent(w, err)
}

func nameIn(r *route.Request) (string, error) {
	if err := secretform.CheckName(r.PathValue("name")); err != nil {
		return "", route.BadParameter("name", err.Error())
	}
	return r.PathValue("name"), nil
}
