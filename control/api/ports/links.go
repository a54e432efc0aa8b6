package ports

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/portdomain"
	"ecs/internal/task"
	"ecs/proto/api"
)

// linkPrefix begins the path of a link, and the token follows it. With the token in a directory of its
// own, programs can use a link as a base URL.
const linkPrefix = "/.ecs/"

// syncWithin is how long a new link waits for the leader.
const syncWithin = 2 * time.Second

// Links is the resource of the API that makes and revokes links.
type Links struct {
	*route.Env
	Tokens porttoken.Signer
}

// Routes returns the routes of the resource.
func (h *Links) Routes() []route.Route {
	return []route.Route{
		{Method: "POST", Path: "/v2/tasks/:id/ports/:port/link", Role: access.Run, Handle: h.create, Body: route.UpTo(api.MaxBodyV1)},
		{Method: "DELETE", Path: "/v2/tasks/:id/links", Role: access.Run, Handle: h.revoke, Frees: true},
	}
}

// revoke serves DELETE /v2/tasks/{id}/links. Operators may call it too, because it only takes access away.
func (h *Links) revoke(w http.ResponseWriter, r *route.Request) error {
	t, err := h.State.FindTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.Task = t.ID
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	if h.State.Snapshot().LogVersion() < state.LogVersionPortLinks {
		return state.ErrLogVersionPending("revoking links")
	}
	return route.NoContent(w, h.Change(r.Context(), state.RevokePortLinks{Task: t.ID}, "revoke the links of task "+string(t.ID)))
}

func (h *Links) create(w http.ResponseWriter, r *route.Request) error {
	lifetime, err := route.Parse(r, codec.ParsePortLink)
	if err != nil {
		return err
	}
	t, err := h.findTask(r)
	if err != nil {
		return err
	}
	port, ok := portdomain.ParsePort(r.PathValue("port"))
	if !ok {
		return route.BadParameter("port", "must be a number between 1 and 65535")
	}
	if portdomain.Reserved(int(port)) {
		return route.BadParameter("port", "is reserved for ECS itself; let your server listen on another port")
	}
	cluster := h.Policy().Ports
	if err := checkDomain(cluster.Domain, r.Host); err != nil {
		return err
	}
	address := fmt.Sprintf("%s://%d-%s.%s", scheme(usesTLS(r, cluster.Domain)), port, t.ID, cluster.Domain.For(r.Host))
	if isPublic(t, port, cluster) {
		if _, valid := submitter(t, h.Tokens.Keys); valid {
			return route.WriteJSON(w, http.StatusOK, api.PortLink{URL: address + "/", Address: address, Public: true})
		}
	}
	until := h.Now().Add(lifetime + time.Second - 1).Truncate(time.Second).UTC()
	if limited := r.Caller.Limit(until); limited.Before(until) {
		until = limited.UTC()
		w.Header().Set(api.HeaderNotice, "the link expires with your login; make it with an API key if it has to last longer")
	}
	token, err := h.Tokens.Issue(r.Caller, porttoken.ScopeOf(t, port), until)
	if err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.Time("expires", until)}
	return route.WriteJSON(w, http.StatusOK, api.PortLink{URL: address + linkPrefix + token + "/", Address: address, ExpiresAt: until})
}

// findTask returns the caller's task if it can take connections now or later.
func (h *Links) findTask(r *route.Request) (*task.Task, error) {
	// A link would be void from the start if this node had missed a revocation. Links are made without a leader all the same.
	ctx, cancel := context.WithTimeout(r.Context(), syncWithin)
	defer cancel()
	_ = h.State.Sync(ctx)
	t, err := h.State.FindOwnTask(r, r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	r.Task = t.ID
	if t.Ending() {
		return nil, h.Sandboxes.Dialer.NotRunning(t.ID, t)
	}
	if !t.Spec.Exec {
		return nil, &api.Problem{Code: api.CodeNoExec, Task: string(t.ID), Detail: `the task takes no connections; submit it with "exec":true or "idle":true`}
	}
	return t, nil
}

// checkDomain refuses a domain whose links would not work, or not be safe, for a caller who reaches the API at apiHost.
func checkDomain(domain portdomain.Domain, apiHost string) error {
	const remedy = "An admin can set one with `ecsctl cluster set port_domain=NAME`. Until then, `ecsctl forward` reaches the port"
	if !domain.Reaches(apiHost) {
		return route.Refusal(api.CodeNoPortDomain, "this cluster has no domain for the addresses of ports. "+remedy)
	}
	if err := domain.CheckApart(apiHost); err != nil {
		return route.Refusal(api.CodeNoPortDomain, err.Error()+". "+remedy)
	}
	return nil
}
