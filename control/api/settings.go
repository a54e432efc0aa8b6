package api

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"

	"ecs/control/codec"
	"ecs/control/webhook/target"
	"ecs/proto/api"
)

// Policy has the settings of the cluster that the API applies.
type Policy struct {
	Limits       Limits         // the zero value is no limits
	Registries   Registries     // from which images may come
	Proxies      []netip.Prefix // whose header X-Forwarded-For is trusted
	E2B          E2B
	WebhookGuard target.Guard
	AuditArgv    bool // audit records have command lines in clear text instead of hashed
	// OverbookMemory lets tasks reserve less memory than their limit.
	OverbookMemory bool
}

// Settings shows and changes the settings of the cluster; see settings.Source.
type Settings interface {
	Report() api.ClusterSettings
	Change(ctx context.Context, values map[string]*string, by string) error
}

// settingsHandler serves /v2/cluster/settings.
type settingsHandler struct {
	settings Settings
	state    *stateView
}

// get serves GET /v2/cluster/settings.
func (h *settingsHandler) get(w http.ResponseWriter, r *http.Request) error {
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, h.settings.Report())
}

// change serves PATCH /v2/cluster/settings.
func (h *settingsHandler) change(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, api.MaxBodyV2)
	if err != nil {
		return err
	}
	values, err := codec.ParseSettings(body)
	if err != nil {
		return err
	}
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	x := exchangeOf(r)
	if err := h.settings.Change(r.Context(), values, x.principal.Key); err != nil {
		return err
	}
	x.auditAttrs = []slog.Attr{slog.Any("settings", values)} // only now, because a refused URL may contain a password
	return writeJSON(w, http.StatusOK, h.settings.Report())
}
