package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Keys creates and changes API keys. Errors that a caller can act on are *task.Error.
// Once a method has returned without an error, Reader includes the change.
type Keys interface {
	// PutKey creates a key with a random secret, of which only a hash is stored.
	PutKey(ctx context.Context, k access.Key, secret string) error
	// UpdateKey changes the named fields of the key with the ID of k to those of k.
	UpdateKey(ctx context.Context, k access.Key, fields []string) error
}

// keyHandler serves /v2/keys.
type keyHandler struct {
	keys        Keys
	change      Change
	state       *stateView
	allowedCaps []string // the capabilities that tasks may request
	log         *slog.Logger
}

// list serves GET /v2/keys.
func (h *keyHandler) list(w http.ResponseWriter, r *http.Request) error {
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	list := api.KeyList{Keys: []api.Key{}}
	for k := range h.state.Snapshot().Keys() {
		list.Keys = append(list.Keys, codec.RenderKey(k))
	}
	return writeJSON(w, http.StatusOK, list)
}

// create serves POST /v2/keys. Only this answer contains the generated secret.
func (h *keyHandler) create(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, api.MaxBodyV1)
	if err != nil {
		return err
	}
	k, err := codec.ParseKey(body, h.allowedCaps)
	if err != nil {
		return err
	}
	secret := randomHex()
	k.ID, k.CreatedBy = randomHex(), exchangeOf(r).principal.Key
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("key", k.ID), slog.String("role", string(k.Role))}
	if err := h.keys.PutKey(r.Context(), k, secret); err != nil {
		return err
	}
	made := h.state.Snapshot().Key(k.ID)
	if made == nil {
		return fmt.Errorf("key %s is missing from the replicated state after it was created", k.ID)
	}
	h.log.InfoContext(r.Context(), "key created", "key", k.ID, "role", k.Role, "by", k.CreatedBy)
	answer := codec.RenderKey(made)
	answer.Secret = secret
	return writeJSON(w, http.StatusCreated, answer)
}

// update serves PATCH /v2/keys/{id}.
func (h *keyHandler) update(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, api.MaxBodyV1)
	if err != nil {
		return err
	}
	k, fields, err := codec.ParseKeyChange(body, h.allowedCaps)
	if err != nil {
		return err
	}
	k.ID = r.PathValue("id")
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("key", k.ID), slog.String("change", string(body))}
	if err := h.keys.UpdateKey(r.Context(), k, fields); err != nil {
		if errors.Is(err, &task.Error{Code: task.CodeNotFound}) {
			return refusal(api.CodeNotFound, "there is no such key; those of an htpasswd file have the limits of the control nodes' settings, and no ceilings")
		}
		return err
	}
	changed := h.state.Snapshot().Key(k.ID)
	if changed == nil {
		return refusal(api.CodeNotFound, "there is no such key")
	}
	h.log.InfoContext(r.Context(), "key changed", "key", k.ID, "fields", fields, "by", exchangeOf(r).principal.Key)
	return writeJSON(w, http.StatusOK, codec.RenderKey(changed))
}

// revoke serves DELETE /v2/keys/{id}.
func (h *keyHandler) revoke(w http.ResponseWriter, r *http.Request) error {
	id, by := r.PathValue("id"), exchangeOf(r).principal.Key
	stop, err := boolOf(r.URL.Query(), "stop")
	if err != nil {
		return err
	}
	var stopped *api.StoppedWork
	if stop {
		if stopped, err = h.workToStop(r.Context(), id); err != nil {
			return err
		}
		exchangeOf(r).auditAttrs = []slog.Attr{slog.Any("stopped", stopped)}
	}
	if err := h.change(r.Context(), state.RevokeKey{ID: id, By: by, Stop: stop}, "revoke key "+id); err != nil {
		if errors.Is(err, &task.Error{Code: task.CodeNotFound}) {
			return refusal(api.CodeNotFound, "there is no such key; to revoke a key of an htpasswd file, delete its line on every control node")
		}
		return err
	}
	k := h.state.Snapshot().Key(id)
	if k == nil { // the oldest revoked keys are deleted
		return refusal(api.CodeNotFound, "there is no such key")
	}
	h.log.InfoContext(r.Context(), "key revoked", "key", id, "by", by, "stop", stop)
	answer := codec.RenderKey(k)
	answer.Stopped = stopped
	return writeJSON(w, http.StatusOK, answer)
}

// workToStop counts the unfinished work of a key, or returns why the cluster can't stop it.
func (h *keyHandler) workToStop(ctx context.Context, id string) (*api.StoppedWork, error) {
	if err := h.state.sync(ctx); err != nil {
		return nil, err
	}
	sn := h.state.Snapshot()
	if sn.LogVersion() < state.LogVersionStopKey {
		return nil, state.ErrLogVersionPending("the key is still valid, so revoke it without stopping its work; stopping that")
	}
	work := sn.WorkOf(id)
	return &api.StoppedWork{Tasks: work.Tasks, Batches: work.Batches, Webhooks: work.Deliveries}, nil
}
