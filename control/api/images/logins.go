package images

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/state"
	"ecs/control/store/images/login"
	"ecs/internal/access"
	"ecs/proto/api"
)

// maxLoginBody leaves room for the longest passwords in use, which are the keys of service accounts and signed tokens.
const maxLoginBody = 16 << 10

// Logins serves the logins that owners store for registries. It can encrypt them, but cannot decrypt them.
type Logins struct {
	*route.Env
	Seal login.Cipher
}

// Routes returns the routes of the resource.
func (h *Logins) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/images/logins", Role: access.Run, Handle: h.list, Query: "owner"},
		{Method: "PUT", Path: "/v2/images/logins/:registry", Role: access.Run, Handle: h.store, Body: route.UpTo(maxLoginBody)},
		{Method: "DELETE", Path: "/v2/images/logins/:registry", Role: access.Run, Handle: h.remove, Query: "owner"},
	}
}

// list serves GET /v2/images/logins.
func (h *Logins) list(w http.ResponseWriter, r *route.Request) error {
	owner, err := route.OwnerIn(r)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	list := api.LoginList{Logins: []api.Login{}}
	for l := range h.State.Snapshot().Images().AllLogins() {
		if owner == l.Owner || owner == history.AllOwners && r.Caller.Role == access.Admin {
			list.Logins = append(list.Logins, renderLogin(l))
		}
	}
	return route.WriteJSON(w, http.StatusOK, list)
}

// store serves PUT /v2/images/logins/{registry}.
func (h *Logins) store(w http.ResponseWriter, r *route.Request) error {
	auth, err := route.Parse(r, codec.ParseLogin)
	if err != nil {
		return err
	}
	l, err := h.named(r)
	if err != nil {
		return err
	}
	if h.State.Snapshot().LogVersion() < state.LogVersionImages {
		return state.ErrLogVersionPending("storing registry credentials")
	}
	if err := login.Seal(h.Seal, &l, auth); err != nil {
		return err
	}
	if err := h.Change(r.Context(), state.SetLogin{Login: l}, "store the credentials for "+l.Registry); err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, renderLogin(cmp.Or(h.State.Snapshot().Images().Login(l.Owner, l.Registry), &l)))
}

// remove serves DELETE /v2/images/logins/{registry}.
func (h *Logins) remove(w http.ResponseWriter, r *route.Request) error {
	l, err := h.named(r)
	if err != nil {
		return err
	}
	if h.State.Snapshot().Images().Login(l.Owner, l.Registry) == nil {
		return route.Refusal(api.CodeNotFound, fmt.Sprintf("%s has stored no credentials for %s", route.OwnerText(r, l.Owner), l.Registry))
	}
	return route.NoContent(w, h.Change(r.Context(), state.SetLogin{Login: l}, "remove the credentials for "+l.Registry))
}

// named returns the login that a request names, without credentials, and brings the state up to date.
func (h *Logins) named(r *route.Request) (l state.Login, err error) {
	if l.Registry, err = codec.ParseLoginHost(r.PathValue("registry")); err != nil {
		return l, route.BadParameter("registry", err.Error())
	}
	if l.Owner, err = route.OwnerIn(r); err != nil {
		return l, err
	}
	l.CreatedBy = r.Caller.Key
	r.Details = []slog.Attr{slog.String("registry", l.Registry), slog.String("login_owner", l.Owner)}
	return l, h.State.Sync(r.Context())
}

func renderLogin(l *state.Login) api.Login {
	return api.Login{Registry: l.Registry, Owner: l.Owner, CreatedAt: l.CreatedAt, CreatedBy: l.CreatedBy}
}
