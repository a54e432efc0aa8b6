package api

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"unicode"

	"github.com/julienschmidt/httprouter"

	"ecs/control/api/codec/strictjson"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// maxKeyName is the maximum length of a key's name, in bytes.
const maxKeyName = 128

// keys serves GET /v2/keys.
func (h *Handler) keys(w http.ResponseWriter, r *http.Request, _ httprouter.Params) error {
	if _, err := query(r, nil); err != nil {
		return err
	}
	if err := h.sync(r.Context()); err != nil {
		return err
	}
	list := api.KeyList{Keys: []api.Key{}}
	for k := range h.cfg.Reader.Snapshot().Keys() {
		list.Keys = append(list.Keys, renderKey(k))
	}
	h.json(w, r, http.StatusOK, list)
	return nil
}

// makeKey serves POST /v2/keys. Only this answer contains the generated secret.
func (h *Handler) makeKey(w http.ResponseWriter, r *http.Request, _ httprouter.Params) error {
	if _, err := query(r, nil); err != nil {
		return err
	}
	body, err := readBody(w, r, api.MaxBodyV1)
	if err != nil {
		return err
	}
	k, err := h.parse.key(body)
	if err != nil {
		return err
	}
	secret := randomHex()
	k.ID, k.CreatedBy = randomHex(), exchangeOf(r).principal.Key
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("key", k.ID), slog.String("role", string(k.Role))}
	if err := h.cfg.Keys.PutKey(r.Context(), k, secret); err != nil {
		return err
	}
	made := h.cfg.Reader.Snapshot().Key(k.ID)
	if made == nil {
		return fmt.Errorf("key %s is missing from the replicated state after it was created", k.ID)
	}
	h.cfg.Log.InfoContext(r.Context(), "key created", "key", k.ID, "role", k.Role, "by", k.CreatedBy)
	answer := renderKey(made)
	answer.Secret = secret
	h.json(w, r, http.StatusCreated, answer)
	return nil
}

// updateKey serves PATCH /v2/keys/{id}.
func (h *Handler) updateKey(w http.ResponseWriter, r *http.Request, p httprouter.Params) error {
	if _, err := query(r, nil); err != nil {
		return err
	}
	body, err := readBody(w, r, api.MaxBodyV1)
	if err != nil {
		return err
	}
	k, fields, err := h.parse.keyChange(body)
	if err != nil {
		return err
	}
	k.ID = p.ByName("id")
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("key", k.ID), slog.String("change", string(body))}
	if err := h.cfg.Keys.UpdateKey(r.Context(), k, fields); err != nil {
		if errors.Is(err, &task.Error{Code: task.CodeNotFound}) {
			return refusal(api.CodeNotFound, "there is no such key; those of an htpasswd file have the limits of the control nodes' settings, and no ceilings")
		}
		return err
	}
	changed := h.cfg.Reader.Snapshot().Key(k.ID)
	if changed == nil {
		return refusal(api.CodeNotFound, "there is no such key")
	}
	h.cfg.Log.InfoContext(r.Context(), "key changed", "key", k.ID, "fields", fields, "by", exchangeOf(r).principal.Key)
	h.json(w, r, http.StatusOK, renderKey(changed))
	return nil
}

// revokeKey serves DELETE /v2/keys/{id}.
func (h *Handler) revokeKey(w http.ResponseWriter, r *http.Request, p httprouter.Params) error {
	if err := noBody(w, r); err != nil {
		return err
	}
	id, by := p.ByName("id"), exchangeOf(r).principal.Key
	if err := h.cfg.Keys.RevokeKey(r.Context(), id, by); err != nil {
		if errors.Is(err, &task.Error{Code: task.CodeNotFound}) {
			return refusal(api.CodeNotFound, "there is no such key; to revoke a key of an htpasswd file, delete its line on every control node")
		}
		return err
	}
	k := h.cfg.Reader.Snapshot().Key(id)
	if k == nil { // the oldest revoked keys are deleted
		return refusal(api.CodeNotFound, "there is no such key")
	}
	h.cfg.Log.InfoContext(r.Context(), "key revoked", "key", id, "by", by)
	h.json(w, r, http.StatusOK, renderKey(k))
	return nil
}

// randomHex returns 128 random bits in hex.
func randomHex() string {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never returns an error, see crypto/rand
	return hex.EncodeToString(b)
}

// key parses the body of POST /v2/keys. The error is a *task.Error that lists every
// fault.
func (p *parser) key(body []byte) (access.Key, error) {
	f := new(strictjson.Faults)
	root, ok := strictjson.Decode(body, f)
	if !ok {
		return access.Key{}, f.Err()
	}
	o := strictjson.FieldsOf(root, f)
	k := p.keyFields(o)
	k.Name = o.Text("name")
	if len(k.Name) > maxKeyName || strings.ContainsFunc(k.Name, unicode.IsControl) {
		f.Add(o.At("name"), "", "must be at most %d bytes without control characters", maxKeyName)
	}
	var err error
	if k.Role, err = access.ParseRole(o.Text("role")); err != nil {
		f.Add(o.At("role"), "", "must be %s, %s, %s or %s", access.Run, access.Operate, access.Admin, access.Backup)
	}
	if k.Team = o.Text("team"); k.Team != "" {
		if err := access.CheckTeam(k.Team); err != nil {
			f.Add(o.At("team"), "", "%v", err)
		}
	}
	o.Done()
	return k, f.Err()
}

// keyLimit reads one limit of a key. Absent means the default, 0 means no limit.
func keyLimit(o *strictjson.Fields, name string) int {
	n, there := o.Count(name, 0, access.MaxLimit)
	if there && n == 0 {
		return access.NoLimit
	}
	return int(n)
}

func renderKey(k *access.Key) api.Key {
	return api.Key{ID: k.ID, Name: k.Name, Role: string(k.Role), Team: k.Team,
		Rate: renderLimit(k.Limits.Rate), Concurrency: renderLimit(k.Limits.Concurrency), Quota: renderLimit(k.Limits.Quota),
		Ceilings: renderCeilings(&k.Ceilings), CreatedAt: k.CreatedAt, CreatedBy: k.CreatedBy, RevokedAt: k.RevokedAt, RevokedBy: k.RevokedBy}
}

func renderLimit(n int) *int {
	switch n {
	case 0:
		return nil
	case access.NoLimit:
		return new(0)
	}
	return &n
}
