// Package identity serves the documents with which other services verify the identity tokens of tasks, and the routes
// that describe those tokens and rotate their key. No route returns a token.
package identity

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth/identity"
	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

const (
	// maxRetired keeps the number of published keys within the eight that Google accepts.
	maxRetired = 6
	// syncEvery limits how often callers without a key can make this node ask the leader.
	syncEvery = 5 * time.Second
)

// Resource serves /v2/identity and the OpenID Connect documents.
type Resource struct {
	*route.Env
	Issuer *identity.Issuer

	synced atomic.Pointer[time.Time] // when publicState last began a successful Sync
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: api.DiscoveryPath, Role: route.Anybody, Handle: h.discovery, Query: route.AnyQuery},
		{Method: "GET", Path: api.JWKSPath, Role: route.Anybody, Handle: h.jwks, Query: route.AnyQuery},
		{Method: "GET", Path: "/v2/identity", Role: access.Read, Handle: h.describe, Query: "owner"},
		{Method: "POST", Path: "/v2/identity/rotate", Role: access.Admin, Handle: h.rotate, Body: route.UpTo(1 << 10)},
	}
}

// discovery serves GET /.well-known/openid-configuration.
func (h *Resource) discovery(w http.ResponseWriter, r *route.Request) error {
	sn, err := h.publicState(r)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, h.Issuer.Discovery(sn))
}

// jwks serves GET /.well-known/jwks.json.
func (h *Resource) jwks(w http.ResponseWriter, r *route.Request) error {
	sn, err := h.publicState(r)
	if err != nil {
		return err
	}
	described, err := h.Issuer.Describe(sn, "", h.Now())
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, described.JWKS())
}

// publicState returns a state that was current at most syncEvery ago. A node that is cut off from the leader fails,
// because it may have keys that were revoked since.
func (h *Resource) publicState(r *route.Request) (*state.Snapshot, error) {
	if last := h.synced.Load(); last == nil || time.Since(*last) > syncEvery {
		began := time.Now()
		if err := h.State.Sync(r.Context()); err != nil {
			return nil, err
		}
		h.synced.Store(&began)
	}
	return h.State.Snapshot(), nil
}

// describe serves GET /v2/identity.
func (h *Resource) describe(w http.ResponseWriter, r *route.Request) error {
	owner, err := route.OwnerIn(r)
	if err != nil {
		return err
	}
	if team, ok := access.TeamOf(owner); ok {
		if err := access.CheckTeam(team); err != nil {
			return route.BadParameter("the team's name", err.Error())
		}
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	return h.writeDescription(w, owner)
}

func (h *Resource) writeDescription(w http.ResponseWriter, owner string) error {
	described, err := h.Issuer.Describe(h.State.Snapshot(), owner, h.Now())
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, described)
}

// rotate serves POST /v2/identity/rotate.
func (h *Resource) rotate(w http.ResponseWriter, r *route.Request) error {
	body, err := r.ReadBody()
	if err != nil {
		return err
	}
	step, err := parseStep(body)
	if err != nil {
		return err
	}
	r.Details = append(r.Details, slog.String("step", step))
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	cmd, err := h.commandFor(step)
	if err != nil {
		return err
	}
	if err := h.Change(r.Context(), cmd, "rotate the signing key"); err != nil {
		return err
	}
	return h.writeDescription(w, r.Caller.Owner)
}

func parseStep(body []byte) (step string, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		step = strictjson.Choice(o, "step", api.RotationBegin, api.RotationFinish, api.RotationRevoke)
		if step == "" && o.Member("step") == nil {
			o.Faults.Add(o.At("step"), "", `is missing; a rotation starts with "begin"`)
		}
	})
	return step, err
}

// commandFor returns the command for a step. It refuses a step that would leave the admin with the wrong belief that
// a leaked key no longer signs.
func (h *Resource) commandFor(step string) (cmd state.RotateSigningKey, _ error) {
	sn := h.State.Snapshot()
	if sn.LogVersion() < state.LogVersionIdentity {
		return cmd, state.ErrLogVersionPending("a rotation of the signing key")
	}
	keys := sn.SigningKeys()
	retired := len(keys.RetiredAt(h.Now()))
	var refusal string
	switch {
	case step == api.RotationBegin:
		cmd.Begin = rand.Text()
	case step == api.RotationFinish && keys.Next == "":
		refusal = "no rotation is in progress; `ecsctl identity rotate` begins one"
	case step == api.RotationFinish && retired >= maxRetired:
		refusal = fmt.Sprintf("%d retired keys are still published; wait for up to an hour", retired)
	case step == api.RotationFinish:
		cmd.Finish = identity.Life
	case keys.Next != "":
		refusal = "the old key still signs; run `ecsctl identity rotate --finish` first"
	case retired == 0:
		refusal = "no retired key is published; to replace the key that signs, begin with `ecsctl identity rotate`"
	default:
		cmd.Revoke = true
	}
	if refusal != "" {
		return cmd, route.Refusal(api.CodeRotation, refusal)
	}
	return cmd, nil
}
