// Package keys serves the routes that create, list, change, rotate and revoke API keys.
package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/codec"
	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// changeWithin limits a change that does not end with its request.
const changeWithin = 30 * time.Second

// Backend creates and changes API keys. Errors that a caller can act on are *task.Error.
// Once a method has returned without an error, this node's state includes the change.
type Backend interface {
	// PutKey creates a key with a random secret, of which only a hash is stored.
	PutKey(ctx context.Context, k access.Key, secret string) error
	// UpdateKey changes the named fields of the key with the ID of k to those of k.
	UpdateKey(ctx context.Context, k access.Key, fields []string) error
}

// Resource serves /v2/keys.
type Resource struct {
	*route.Env
	Keys Backend
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/keys", Role: access.Admin, Handle: h.list},
		{Method: "POST", Path: "/v2/keys", Role: access.Admin, Handle: h.create, Body: route.UpTo(api.MaxBodyV2)},
		{Method: "GET", Path: "/v2/keys/:id", Role: access.Read, Handle: h.get},
		{Method: "GET", Path: "/v2/keys/:id/dependents", Role: access.Admin, Handle: h.listDependents},
		{Method: "POST", Path: "/v2/keys/:id/rotate", Role: access.Run, Handle: h.rotate, Body: route.UpTo(1 << 10)},
		{Method: "PATCH", Path: "/v2/keys/:id", Role: access.Admin, Handle: h.update, Body: route.UpTo(api.MaxBodyV2)},
		{Method: "DELETE", Path: "/v2/keys/:id", Role: access.Admin, Handle: h.revoke, Query: route.AnyQuery},
	}
}

// list serves GET /v2/keys.
func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	list := api.KeyList{Keys: []api.Key{}}
	for k := range h.State.Snapshot().Keys() {
		list.Keys = append(list.Keys, codec.RenderKey(k, h.Now()))
	}
	return route.WriteJSON(w, http.StatusOK, list)
}

// find returns the current state of the key that a request names. Only admins find other keys than their own. A key may
// name itself by its name, because it cannot list the keys.
func (h *Resource) find(r *route.Request) (*access.Key, error) {
	if err := h.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	sn, id := h.State.Snapshot(), r.PathValue("id")
	if r.Caller.Role != access.Admin && id != r.Caller.Key {
		own := sn.Key(r.Caller.Key)
		if own == nil || own.Name != id {
			const text = "the key has the role %s; naming another key than itself, %s, needs the role %s"
			return nil, route.Refusal(api.CodeForbidden, fmt.Sprintf(text, r.Caller.Role, r.Caller.Key, access.Admin))
		}
		id = own.ID
	}
	if k := sn.Key(id); k != nil {
		return k, nil
	}
	const text = "there is no such key; to change or revoke a key of an htpasswd file, edit its line on every control node"
	return nil, route.Refusal(api.CodeNotFound, text)
}

// get serves GET /v2/keys/{id}.
func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	k, err := h.find(r)
	if err != nil {
		return err
	}
	answer := codec.RenderKey(k, h.Now())
	if k.ID == r.Caller.Key && !r.Caller.Until.IsZero() { // only the caller's secret says when a login ends
		answer.ExpiresAt = r.Caller.Until.UTC()
	}
	return route.WriteJSON(w, http.StatusOK, answer)
}

// expiryAfter returns when a key expires that is to live for a time from now. For a life of 0 it returns zero.
func (h *Resource) expiryAfter(life time.Duration) (time.Time, error) {
	if most := h.Policy().MaxKeyLife; most > 0 && (life == 0 || life > most) {
		var faults strictjson.Faults
		faults.Add("/"+access.FieldExpiry, "", "must be at most %s, which is the cluster's setting max_key_life",
			api.Duration(most))
		return time.Time{}, faults.Err()
	}
	if life == 0 {
		return time.Time{}, nil
	}
	return h.Now().Add(life).UTC(), nil
}

// create serves POST /v2/keys. Only this answer contains the generated secret.
func (h *Resource) create(w http.ResponseWriter, r *route.Request) error {
	asked, err := route.Parse(r, codec.ParseKey)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil { // max_key_life may have just been set
		return err
	}
	k := asked.Key
	if k.ExpiresAt, err = h.expiryAfter(cmp.Or(asked.Life, h.Policy().MaxKeyLife)); err != nil {
		return err
	}
	secret := route.RandomHex()
	k.ID, k.CreatedBy = route.RandomHex(), r.Caller.Key
	r.Details = []slog.Attr{slog.String("key", k.ID), slog.String("role", string(k.Role))}
	if err := h.Keys.PutKey(r.Context(), k, secret); err != nil {
		return err
	}
	made := h.State.Snapshot().Key(k.ID)
	if made == nil {
		return fmt.Errorf("key %s is missing from the replicated state after it was created", k.ID)
	}
	h.Log.InfoContext(r.Context(), "key created", "key", k.ID, "role", k.Role, "by", k.CreatedBy)
	answer := codec.RenderKey(made, h.Now())
	answer.Secret = secret
	return route.WriteJSON(w, http.StatusCreated, answer)
}

// update serves PATCH /v2/keys/{id}.
func (h *Resource) update(w http.ResponseWriter, r *route.Request) error {
	body, err := r.ReadBody()
	if err != nil {
		return err
	}
	asked, fields, err := codec.ParseKeyChange(body)
	if err != nil {
		return err
	}
	k := asked.Key
	if slices.Contains(fields, access.FieldExpiry) {
		if k.ExpiresAt, err = h.expiryAfter(asked.Life); err != nil {
			return err
		}
	}
	k.ID = r.PathValue("id")
	if rule := access.StoredKey(k.ID); rule != k.ID {
		return route.Refusal(api.CodeForbidden, "a person has the limits of their access rule; change the key "+rule)
	}
	r.Details = []slog.Attr{slog.String("key", k.ID), slog.String("change", string(body))}
	if err := h.Keys.UpdateKey(r.Context(), k, fields); err != nil {
		if errors.Is(err, &task.Error{Code: task.CodeNotFound}) {
			return route.Refusal(api.CodeNotFound, "there is no such key; those of an htpasswd file have the limits of the control nodes' settings, and no quotas")
		}
		return err
	}
	changed := h.State.Snapshot().Key(k.ID)
	if changed == nil {
		return route.Refusal(api.CodeNotFound, "there is no such key")
	}
	h.Log.InfoContext(r.Context(), "key changed", "key", k.ID, "fields", fields, "by", r.Caller.Key)
	return route.WriteJSON(w, http.StatusOK, codec.RenderKey(changed, h.Now()))
}

// rotate serves POST /v2/keys/{id}/rotate. Only this answer contains the new secret.
func (h *Resource) rotate(w http.ResponseWriter, r *route.Request) error {
	overlap, err := route.Parse(r, codec.ParseKeyRotation)
	if err != nil {
		return err
	}
	k, err := h.find(r)
	if err != nil {
		return err
	}
	if k.Rule != nil {
		const text = "an access rule and its credentials cannot be rotated; `ecsctl login` gets a new credential"
		return route.Refusal(api.CodeForbidden, text)
	}
	if h.State.Snapshot().LogVersion() < state.LogVersionKeyLifetimes {
		return state.ErrLogVersionPending("rotating a key")
	}
	r.Details = []slog.Attr{slog.String("key", k.ID), slog.String("key_owner", k.Owner()),
		slog.Bool("own_key", k.ID == r.Caller.Key), slog.Duration("overlap", overlap)}
	secret := route.RandomHex()
	rotation := state.RotateKey{ID: k.ID, Hash: auth.HashSecret(secret), Overlap: overlap, By: r.Caller.Key,
		Proof: r.Caller.Proof}
	if err := h.changeEvenOwnKey(r, rotation, "rotate key "+k.ID); err != nil {
		return err
	}
	h.Log.InfoContext(r.Context(), "key rotated", "key", k.ID, "overlap", overlap, "by", r.Caller.Key)
	answer := codec.RenderKey(cmp.Or(h.State.Snapshot().Key(k.ID), k), h.Now())
	answer.Secret = secret
	return route.WriteJSON(w, http.StatusOK, answer)
}

// changeEvenOwnKey commits a command that may end the caller's secret. That cancels the request's context, but the
// caller must still get the answer.
func (h *Resource) changeEvenOwnKey(r *route.Request, c state.Command, what string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), changeWithin)
	defer cancel()
	return h.Change(ctx, c, what)
}

// revoke serves DELETE /v2/keys/{id}.
func (h *Resource) revoke(w http.ResponseWriter, r *route.Request) error {
	stop, err := r.Bool("stop")
	if err != nil {
		return err
	}
	k, err := h.find(r)
	if err != nil {
		return err
	}
	if k.Person() != "" {
		const text = "this is the key of %q, who has logged in; end their access with `ecsctl access block`"
		return route.Refusal(api.CodeForbidden, fmt.Sprintf(text, k.Person()))
	}
	sn, by := h.State.Snapshot(), r.Caller.Key
	if stop && sn.LogVersion() < state.LogVersionStopKey {
		return state.ErrLogVersionPending("the key is still valid, so revoke it without stopping its work; stopping that")
	}
	dependents := dependentsOf(sn, k, h.Now())
	var stopped *api.StoppedWork
	if stop {
		stopped = &dependents.Work
		r.Details = []slog.Attr{slog.Any("stopped", stopped)}
	}
	if err := h.changeEvenOwnKey(r, state.RevokeKey{ID: k.ID, By: by, Stop: stop}, "revoke key "+k.ID); err != nil {
		return err
	}
	h.Log.InfoContext(r.Context(), "key revoked", "key", k.ID, "by", by, "stop", stop)
	sn = h.State.Snapshot()
	dependents.Keys = keysKnownTo(sn, k) // a thief may have created another one meanwhile
	answer := codec.RenderKey(cmp.Or(sn.Key(k.ID), k), h.Now())
	answer.Stopped, answer.Dependents = stopped, dependents
	return route.WriteJSON(w, http.StatusOK, answer)
}

// listDependents serves GET /v2/keys/{id}/dependents.
func (h *Resource) listDependents(w http.ResponseWriter, r *route.Request) error {
	k, err := h.find(r)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, dependentsOf(h.State.Snapshot(), k, h.Now()))
}
