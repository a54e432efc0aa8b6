package session

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// linkLifetime is how long a link to the dashboard is valid.
const linkLifetime = time.Minute

// Routes returns the route of the API that creates a link. The hashes of links are in the replicated state, so that
// a link works on every control node, but only once in the whole cluster.
func (s *Sessions) Routes() []route.Route {
	return []route.Route{{Method: "POST", Path: "/v2/dashboard/links", Role: access.Read, Handle: s.createLink}}
}

// createLink serves POST /v2/dashboard/links.
func (s *Sessions) createLink(w http.ResponseWriter, r *route.Request) error {
	key := r.Caller.Key
	if _, _, ok := s.Tokens.Keys.Holder(key); !ok {
		return route.Refusal(api.CodeForbidden, "only an API key can sign in to the dashboard; create one with `ecsctl keys create`")
	}
	if err := s.State.Sync(r.Context()); err != nil {
		return err
	}
	if s.State.Snapshot().LogVersion() < state.LogVersionLinks {
		return state.ErrLogVersionPending("a link to the dashboard")
	}
	secret, expires := rand.Text(), s.Now().Add(linkLifetime).UTC()
	link := access.Token{Hash: sha256.Sum256([]byte(secret)), Role: state.RoleLink, CreatedBy: key, Proof: r.Caller.Proof}
	link.SessionUntil = r.Caller.Until
	put := state.PutToken{Token: link, TTL: linkLifetime}
	if err := s.Change(r.Context(), put, "create a link to the dashboard"); err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusCreated, api.DashboardLink{Path: Path + "sign-in?link=" + secret, ExpiresAt: expires})
}

// Redeem uses up a link, and returns who has created it.
func (s *Sessions) Redeem(ctx context.Context, secret string) (access.Principal, error) {
	invalid := &api.Problem{Code: api.CodeUnauthorized, Detail: "this link has been used or is older than a minute"}
	if err := s.State.Sync(ctx); err != nil {
		return access.Principal{}, err
	}
	// These checks keep unauthenticated clients from writing to the log.
	t := s.State.Snapshot().Token(sha256.Sum256([]byte(secret)))
	if t == nil || t.Role != state.RoleLink || !t.SpentAt.IsZero() || !s.Now().Before(t.ExpiresAt) {
		return access.Principal{}, invalid
	}
	who, ok := auth.CreatorOf(s.Tokens.Keys, t)
	if !ok {
		return access.Principal{}, invalid
	}
	// If two browsers redeem the link at once, only the first log entry succeeds. The random Request tells them apart.
	spend := state.SpendToken{Hash: t.Hash, Role: state.RoleLink, Node: "a browser", Request: sha256.Sum256([]byte(rand.Text()))}
	err := s.Change(ctx, spend, "use a link to the dashboard")
	if errors.Is(err, &task.Error{Code: task.CodeToken}) {
		err = invalid
	}
	return who, err
}
