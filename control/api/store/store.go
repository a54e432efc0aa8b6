// Package store serves the routes that describe, check and sweep the cluster's object store.
package store

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"ecs/control/api/route"
	"ecs/control/intake"
	"ecs/control/store/objects"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Resource serves /v2/store and /v2/cluster/sweep.
type Resource struct {
	*route.Env
	Store   *objects.Store // may be nil
	Monitor *objects.Monitor
	Copier  *objects.Copier
	Cleaner *objects.Cleaner
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/store", Role: access.Run, Handle: h.get},
		{Method: "POST", Path: "/v2/store/check", Role: access.Operate, Handle: h.check},
		{Method: "GET", Path: "/v2/cluster/sweep", Role: access.Operate, Handle: h.previewSweep},
		{Method: "POST", Path: "/v2/cluster/sweep", Role: access.Admin, Handle: h.sweep},
	}
}

// get serves GET /v2/store.
func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	ceilings := h.State.Snapshot().CeilingsOf(r.Caller.Owner)
	v := api.ObjectStore{Enabled: h.Store.Enabled(), MaxResult: api.Size(intake.MaxResult(h.Store, ceilings))}
	if h.Store.Configured() && r.IsOperator() {
		v.URL, v.Waiting, v.AwaitsSweep = h.Store.URL(), h.Copier.Waiting(), h.Store.AwaitsSweep()
		if err := h.Monitor.Problem(); err != nil {
			v.Problem = err.Error()
			v.RefusesWrites = objects.OnlyRefusesWrites(err)
		}
		v.NearlyFull = h.Monitor.NearlyFull()
		v.RefusedRecently = h.Store.RefusedRecently()
	}
	return route.WriteJSON(w, http.StatusOK, v)
}

// check serves POST /v2/store/check.
func (h *Resource) check(w http.ResponseWriter, r *route.Request) error {
	if h.Store.Configured() {
		_ = h.Monitor.Check(r.Context()) // get reports the result of the check
	}
	return h.get(w, r)
}

// previewSweep serves GET /v2/cluster/sweep.
func (h *Resource) previewSweep(w http.ResponseWriter, r *route.Request) error {
	return h.serveSweep(w, r, h.Cleaner.Unknown)
}

// sweep serves POST /v2/cluster/sweep.
func (h *Resource) sweep(w http.ResponseWriter, r *route.Request) error {
	return h.serveSweep(w, r, h.Cleaner.Sweep)
}

func (h *Resource) serveSweep(w http.ResponseWriter, r *route.Request, do func(context.Context) (int, error)) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	if !h.Store.Enabled() {
		return route.WriteJSON(w, http.StatusOK, api.Sweep{})
	}
	r.RemoveDeadline()
	var folders int
	err := h.Monitor.Check(r.Context()) // a store that is not mounted would look empty
	if err == nil || objects.OnlyRefusesWrites(err) {
		folders, err = do(r.Context())
	}
	r.Details = []slog.Attr{slog.String("store", h.Store.URL()), slog.Int("folders", folders)}
	switch {
	case err == nil:
		return route.WriteJSON(w, http.StatusOK, api.Sweep{Folders: folders, Awaited: h.Store.AwaitsSweep()})
	case r.Context().Err() != nil, errors.As(err, new(*task.Error)):
		return err
	}
	return route.Refusal(api.CodeStoreFails, err.Error())
}
