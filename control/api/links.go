package api

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"net/http"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// linkLifetime is how long a link to the dashboard is valid.
const linkLifetime = time.Minute

// linkHandler creates and redeems the links that sign a browser in. Their hashes are in the replicated
// state, so that a link works on every control node, but only once in the whole cluster.
type linkHandler struct {
	change Change
	keys   Authenticator
	state  *stateView
	now    func() time.Time
}

// create serves POST /v2/dashboard/links.
func (h *linkHandler) create(w http.ResponseWriter, r *http.Request) error {
	key := exchangeOf(r).principal.Key
	if _, _, ok := h.keys.Holder(key); !ok {
		return refusal(api.CodeForbidden, "only an API key can sign in to the dashboard; create one with `ecsctl keys create`")
	}
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	if h.state.Snapshot().LogVersion() < state.LogVersionLinks {
		return state.ErrLogVersionPending("a link to the dashboard")
	}
	secret, expires := rand.Text(), h.now().Add(linkLifetime).UTC()
	put := state.PutToken{Token: access.Token{Hash: sha256.Sum256([]byte(secret)), Role: state.RoleLink, CreatedBy: key}, TTL: linkLifetime}
	if err := h.change(r.Context(), put, "create a link to the dashboard"); err != nil {
		return err
	}
	return writeJSON(w, http.StatusCreated, api.DashboardLink{Path: PagesPath + "sign-in?link=" + secret, ExpiresAt: expires})
}

// redeem uses up a link, and returns who has created it.
func (h *linkHandler) redeem(ctx context.Context, secret string) (access.Principal, error) {
	invalid := &api.Problem{Code: api.CodeUnauthorized, Detail: "this link has been used or is older than a minute"}
	if err := h.state.sync(ctx); err != nil {
		return access.Principal{}, err
	}
	// These checks keep unauthenticated clients from writing to the log.
	t := h.state.Snapshot().Token(sha256.Sum256([]byte(secret)))
	if t == nil || t.Role != state.RoleLink || !t.SpentAt.IsZero() || !h.now().Before(t.ExpiresAt) {
		return access.Principal{}, invalid
	}
	who, _, ok := h.keys.Holder(t.CreatedBy)
	if !ok {
		return access.Principal{}, invalid
	}
	// Of two browsers that come at once, the log accepts the first. It tells them apart by Request.
	spend := state.SpendToken{Hash: t.Hash, Role: state.RoleLink, Node: "a browser", Request: sha256.Sum256([]byte(rand.Text()))}
	err := h.change(ctx, spend, "use a link to the dashboard")
	if errors.Is(err, &task.Error{Code: task.CodeToken}) {
		err = invalid
	}
	return who, err
}
