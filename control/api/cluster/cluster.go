// Package cluster serves the routes about the cluster as a whole: its description, settings, backups, gossip key,
// upgrade and metrics.
package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/internal/access"
	"ecs/internal/portdomain"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Reporter describes this node and the cluster; see health.Reporter.
type Reporter interface {
	Info() api.Cluster
	Health() api.Health
	BackedUp()
}

// Upgrader switches the cluster to a newer log version; see upgrade.Upgrader.
type Upgrader interface {
	Status() api.Upgrade
	Request(ctx context.Context) error
}

// Settings shows and changes the settings of the cluster; see settings.Source.
type Settings interface {
	Report() api.ClusterSettings
	Change(ctx context.Context, values map[string]*string, by string) error
}

// Resource serves /v2/cluster and /metrics.
type Resource struct {
	*route.Env
	Cluster  Reporter
	Upgrader Upgrader
	Settings Settings
	Backups  Backups
	Metrics  http.Handler
	// Rotate begins to replace the gossip key. by is the API key of the caller.
	Rotate func(ctx context.Context, by string) error
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/metrics", Role: access.Operate, Handle: h.metrics, Query: route.AnyQuery},
		{Method: "GET", Path: "/v2/cluster", Role: access.Operate, Handle: h.get},
		{Method: "POST", Path: "/v2/cluster/snapshot", Role: access.Backup, Handle: h.snapshot},
		{Method: "POST", Path: "/v2/cluster/backups", Role: access.Backup, Handle: h.backUp},
		{Method: "GET", Path: "/v2/cluster/backups", Role: access.Operate, Handle: h.checkBackups, Query: "verify"},
		{Method: "DELETE", Path: "/v2/cluster/backups", Role: access.Admin, Handle: h.removeBackups,
			Query: "ids before missing dry_run"},
		{Method: "POST", Path: "/v2/cluster/gossip-key", Role: access.Admin, Handle: h.rotateGossipKey},
		{Method: "GET", Path: "/v2/cluster/upgrade", Role: access.Operate, Handle: h.upgrade},
		{Method: "POST", Path: "/v2/cluster/upgrade", Role: access.Admin, Handle: h.finalizeUpgrade},
		{Method: "GET", Path: "/v2/cluster/settings", Role: access.Operate, Handle: h.settings},
		{Method: "PATCH", Path: "/v2/cluster/settings", Role: access.Admin, Handle: h.changeSettings, Body: route.UpTo(api.MaxBodyV2)},
	}
}

// metrics serves GET /metrics.
func (h *Resource) metrics(w http.ResponseWriter, r *route.Request) error {
	h.Metrics.ServeHTTP(w, r.Request)
	return nil
}

// get serves GET /v2/cluster.
func (h *Resource) get(w http.ResponseWriter, _ *route.Request) error {
	v, health, sn := h.Cluster.Info(), h.Cluster.Health(), h.State.Snapshot()
	health.Warnings = slices.Concat(health.Warnings, v.Health.Warnings)
	n := sn.Counts()
	v.Health, v.Applied = health, sn.Index()
	v.Tasks = api.Counts{Pending: n.Pending, BackingOff: n.BackingOff, Paused: n.Paused, Live: n.Live, Finished: n.Finished, PendingBytes: n.PendingBytes, FinishedBytes: n.FinishedBytes}
	for i, m := range v.Members {
		if agent := sn.Node(task.NodeID(m.ID)); m.Name == "" && agent != nil {
			v.Members[i].Name = agent.Name // gossip has only the names of control nodes
		}
	}
	return route.WriteJSON(w, http.StatusOK, v)
}

// rotateGossipKey serves POST /v2/cluster/gossip-key.
func (h *Resource) rotateGossipKey(w http.ResponseWriter, r *route.Request) error {
	by := r.Caller.Key
	if err := h.Rotate(r.Context(), by); err != nil {
		return err
	}
	rotation := h.Cluster.Info().GossipKey
	r.Details = []slog.Attr{slog.String("key", rotation.Next)}
	h.Log.InfoContext(r.Context(), "rotation of the gossip key started", "key", rotation.Next, "by", by)
	return route.WriteJSON(w, http.StatusAccepted, rotation)
}

// upgrade serves GET /v2/cluster/upgrade.
func (h *Resource) upgrade(w http.ResponseWriter, r *route.Request) error {
	return route.WriteJSON(w, http.StatusOK, h.Upgrader.Status())
}

// finalizeUpgrade serves POST /v2/cluster/upgrade.
func (h *Resource) finalizeUpgrade(w http.ResponseWriter, r *route.Request) error {
	if err := h.Upgrader.Request(r.Context()); err != nil {
		return err
	}
	u := h.Upgrader.Status()
	h.Log.InfoContext(r.Context(), "upgrade finalized on request", "rules", u.Rules, "by", r.Caller.Key)
	return route.WriteJSON(w, http.StatusOK, u)
}

// settings serves GET /v2/cluster/settings.
func (h *Resource) settings(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, h.Settings.Report())
}

// changeSettings serves PATCH /v2/cluster/settings.
func (h *Resource) changeSettings(w http.ResponseWriter, r *route.Request) error {
	values, err := route.Parse(r, codec.ParseSettings)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	if err := h.checkPortDomain(values, r.Host); err != nil {
		return err
	}
	if err := h.Settings.Change(r.Context(), values, r.Caller.Key); err != nil {
		return err
	}
	// The values are audited only after they were accepted, because a refused URL may contain a password.
	r.Details = []slog.Attr{slog.Any("settings", values)}
	return route.WriteJSON(w, http.StatusOK, h.Settings.Report())
}

// checkPortDomain refuses a new port domain of the same site as the dashboard. Settings can't check
// that, because only a request shows under which name the cluster is used.
func (h *Resource) checkPortDomain(values map[string]*string, host string) error {
	text := cmp.Or(values["port_domain"], values["port-domain"])
	if text == nil {
		return nil
	}
	domain, err := portdomain.Parse(*text)
	if err == nil {
		err = cmp.Or(domain.CheckApart(host), domain.CheckApart(h.Settings.Report().Value("api_domain")))
	}
	if err != nil {
		return &task.Error{Code: task.CodeBadRequest, Message: "nothing was changed: port_domain: " + err.Error()}
	}
	return nil
}
