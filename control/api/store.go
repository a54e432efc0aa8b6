package api

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"ecs/control/objects"
	"ecs/internal/task"
	"ecs/proto/api"
)

// storeHandler describes, checks and sweeps the cluster's object store.
type storeHandler struct {
	store   *objects.Store
	monitor *objects.Monitor
	copier  *objects.Copier
	cleaner *objects.Cleaner
	state   *stateView
}

// get serves GET /v2/store.
func (h *storeHandler) get(w http.ResponseWriter, r *http.Request) error {
	ceilings := h.state.Snapshot().CeilingsOf(exchangeOf(r).owner)
	v := api.ObjectStore{Enabled: h.store.Enabled(), MaxResult: api.Size(maxResultOf(h.store, ceilings))}
	if h.store.Configured() && isOperator(r) {
		v.URL, v.Waiting, v.AwaitsSweep = h.store.URL(), h.copier.Waiting(), h.store.AwaitsSweep()
		if err := h.monitor.Problem(); err != nil {
			v.Problem = err.Error()
		}
	}
	return writeJSON(w, http.StatusOK, v)
}

// check serves POST /v2/store/check.
func (h *storeHandler) check(w http.ResponseWriter, r *http.Request) error {
	if h.store.Configured() {
		_ = h.monitor.Check(r.Context()) // the answer has its result
	}
	return h.get(w, r)
}

// previewSweep serves GET /v2/cluster/sweep.
func (h *storeHandler) previewSweep(w http.ResponseWriter, r *http.Request) error {
	return h.serveSweep(w, r, h.cleaner.Unknown)
}

// sweep serves POST /v2/cluster/sweep.
func (h *storeHandler) sweep(w http.ResponseWriter, r *http.Request) error {
	return h.serveSweep(w, r, h.cleaner.Sweep)
}

func (h *storeHandler) serveSweep(w http.ResponseWriter, r *http.Request, do func(context.Context) (int, error)) error {
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	if !h.store.Enabled() {
		return writeJSON(w, http.StatusOK, api.Sweep{})
	}
	removeReadDeadline(w)
	var folders int
	err := h.monitor.Check(r.Context()) // a store that is not mounted would look empty
	if err == nil {
		folders, err = do(r.Context())
	}
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("store", h.store.URL()), slog.Int("folders", folders)}
	switch {
	case err == nil:
		return writeJSON(w, http.StatusOK, api.Sweep{Folders: folders, Awaited: h.store.AwaitsSweep()})
	case r.Context().Err() != nil, errors.As(err, new(*task.Error)):
		return err
	}
	return refusal(api.CodeStoreFails, err.Error())
}
