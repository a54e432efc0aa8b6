package api

import (
	"net/http"

	"ecs/control/objects"
	"ecs/proto/api"
)

// storeHandler describes and checks the cluster's object store.
type storeHandler struct {
	store   *objects.Store
	monitor *objects.Monitor
	copier  *objects.Copier
	state   *stateView
}

// get serves GET /v2/store.
func (h *storeHandler) get(w http.ResponseWriter, r *http.Request) error {
	ceilings := h.state.Snapshot().CeilingsOf(exchangeOf(r).owner)
	v := api.ObjectStore{Enabled: h.store.Enabled(), MaxResult: api.Size(maxResultOf(h.store, ceilings))}
	if h.store != nil && isOperator(r) {
		v.URL, v.Waiting = h.store.URL(), h.copier.Waiting()
		if err := h.monitor.Problem(); err != nil {
			v.Problem = err.Error()
		}
	}
	return writeJSON(w, http.StatusOK, v)
}

// check serves POST /v2/store/check.
func (h *storeHandler) check(w http.ResponseWriter, r *http.Request) error {
	if h.store != nil {
		_ = h.monitor.Check(r.Context()) // the answer has its result
	}
	return h.get(w, r)
}
