package api

import (
	"cmp"
	"context"
	"encoding/hex"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"ecs/control/codec/strictjson"
	"ecs/internal/access"
	"ecs/proto/api"
)

// tokenIssuer is the part of Authority that manages join tokens.
type tokenIssuer interface {
	// MakeToken creates a token. It fails with task.CodeUpgrade if the cluster's log version
	// does not support r.
	MakeToken(ctx context.Context, r api.TokenRequest, by string) (api.JoinToken, time.Time, error)
	// Withdraw makes a token invalid.
	Withdraw(ctx context.Context, t *access.Token, by string) error
	// Vouched reports whether the key that created a token may still create tokens.
	Vouched(t *access.Token) bool
}

// tokenHandler serves /v2/join/tokens.
type tokenHandler struct {
	authority tokenIssuer
	state     *stateView
	log       *slog.Logger
}

// create serves POST /v2/join/tokens.
func (h *tokenHandler) create(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, maxAdmission)
	if err != nil {
		return err
	}
	req, err := parseTokenRequest(body)
	if err != nil {
		return err
	}
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("role", req.Role)}
	by := exchangeOf(r).principal.Key
	token, ends, err := h.authority.MakeToken(r.Context(), req, by)
	if err != nil {
		return err
	}
	h.log.InfoContext(r.Context(), "join token created", "role", req.Role, "uses", max(1, req.Uses), "expires", ends, "by", by)
	return writeJSON(w, http.StatusCreated, api.IssuedToken{Token: token.String(), Role: req.Role, ExpiresAt: ends, Uses: req.Uses})
}

// list serves GET /v2/join/tokens.
func (h *tokenHandler) list(w http.ResponseWriter, r *http.Request) error {
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	list := api.TokenList{Tokens: []api.Token{}}
	for t := range h.state.Snapshot().Tokens() {
		list.Tokens = append(list.Tokens, h.renderToken(t))
	}
	return writeJSON(w, http.StatusOK, list)
}

// minTokenID is the minimum length of an abbreviated token id, in hex digits.
const minTokenID = 6

// withdraw serves DELETE /v2/join/tokens/{id}.
func (h *tokenHandler) withdraw(w http.ResponseWriter, r *http.Request) error {
	id := strings.ToLower(r.PathValue("id"))
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("id", id)}
	if len(id) < minTokenID || len(id) > 2*len(access.Token{}.Hash) || strings.Trim(id, "0123456789abcdef") != "" {
		return badParameter("id", "must be the id of a token from GET /v2/join/tokens, or at least its first 6 digits")
	}
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	t, err := h.tokenNamed(id)
	if err != nil {
		return err
	}
	if t.SpentAt.IsZero() {
		by := exchangeOf(r).principal.Key
		if err := h.authority.Withdraw(r.Context(), t, by); err != nil {
			return err
		}
		h.log.InfoContext(r.Context(), "join token withdrawn", "id", id, "by", by)
	}
	now := h.state.Snapshot().Token(t.Hash)
	if now == nil { // deleted to make room for newer tokens
		return refusal(api.CodeNotFound, "there is no such token")
	}
	if !now.SpentAt.IsZero() && !now.Withdrawn() {
		return refusal(api.CodeStale, "a node has already joined with this token; revoke the node's certificates instead (POST /v2/revocations)")
	}
	return writeJSON(w, http.StatusOK, h.renderToken(now))
}

// tokenNamed finds a token by the first digits of its id.
func (h *tokenHandler) tokenNamed(id string) (*access.Token, error) {
	var found *access.Token
	for t := range h.state.Snapshot().Tokens() {
		if !strings.HasPrefix(hex.EncodeToString(t.Hash[:]), id) {
			continue
		}
		if found != nil {
			return nil, badParameter("id", "matches more than one token; use more digits")
		}
		found = t
	}
	if found == nil {
		return nil, refusal(api.CodeNotFound, "there is no such token")
	}
	return found, nil
}

func (h *tokenHandler) renderToken(t *access.Token) api.Token {
	v := api.Token{ID: hex.EncodeToString(t.Hash[:]), Role: t.Role, State: api.TokenOpen,
		CreatedAt: t.CreatedAt, CreatedBy: t.CreatedBy, ExpiresAt: t.ExpiresAt, SpentAt: t.SpentAt}
	if t.Several() {
		v.Uses = t.Uses
		var nodes []string
		for _, u := range t.Spends {
			nodes = append(nodes, u.Node)
		}
		if nodes != nil {
			v.Nodes = &nodes
		}
	}
	switch {
	case t.Withdrawn():
		v.State = api.TokenWithdrawn
	case !t.SpentAt.IsZero():
		v.State, v.Node = api.TokenUsed, t.Node
	case !time.Now().Before(t.ExpiresAt):
		v.State = api.TokenExpired
	case !h.authority.Vouched(t):
		v.State = api.TokenVoid
	}
	return v
}

func parseTokenRequest(body []byte) (req api.TokenRequest, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		req.Role = nodeRole(o)
		req.TTL = api.Duration(cmp.Or(o.Duration("ttl", time.Second, api.MaxTokenTTL), api.DefaultTokenTTL))
		if uses, _ := o.Count("uses", 1, api.MaxTokenUses); uses > 1 { // a single use is written as 0
			req.Uses = int(uses)
		}
	})
	return req, err
}
