package join

import (
	"cmp"
	"encoding/hex"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/codec/strictjson"
	"ecs/internal/access"
	"ecs/proto/api"
)

// createToken serves POST /v2/join/tokens.
func (h *Resource) createToken(w http.ResponseWriter, r *route.Request) error {
	req, err := route.Parse(r, parseTokenRequest)
	if err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.String("role", req.Role)}
	by := r.Caller.Key
	token, ends, err := h.Authority.MakeToken(r.Context(), req, r.Caller)
	if err != nil {
		return err
	}
	h.Log.InfoContext(r.Context(), "join token created", "role", req.Role, "uses", max(1, req.Uses), "expires", ends, "by", by)
	return route.WriteJSON(w, http.StatusCreated, api.IssuedToken{Token: token.String(), Role: req.Role, ExpiresAt: ends, Uses: req.Uses})
}

// listTokens serves GET /v2/join/tokens.
func (h *Resource) listTokens(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	list := api.TokenList{Tokens: []api.Token{}}
	for t := range h.State.Snapshot().Tokens() {
		list.Tokens = append(list.Tokens, h.renderToken(t))
	}
	return route.WriteJSON(w, http.StatusOK, list)
}

// minTokenID is the minimum length of an abbreviated token id, in hex digits.
const minTokenID = 6

// withdraw serves DELETE /v2/join/tokens/{id}.
func (h *Resource) withdraw(w http.ResponseWriter, r *route.Request) error {
	id := strings.ToLower(r.PathValue("id"))
	r.Details = []slog.Attr{slog.String("id", id)}
	if len(id) < minTokenID || len(id) > 2*len(access.Token{}.Hash) || strings.Trim(id, "0123456789abcdef") != "" {
		return route.BadParameter("id", "must be the id of a token from GET /v2/join/tokens, or at least its first 6 digits")
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	t, err := h.tokenNamed(id)
	if err != nil {
		return err
	}
	if t.SpentAt.IsZero() {
		by := r.Caller.Key
		if err := h.Authority.Withdraw(r.Context(), t, by); err != nil {
			return err
		}
		h.Log.InfoContext(r.Context(), "join token withdrawn", "id", id, "by", by)
	}
	now := h.State.Snapshot().Token(t.Hash)
	if now == nil { // deleted to make room for newer tokens
		return route.Refusal(api.CodeNotFound, "there is no such token")
	}
	if !now.SpentAt.IsZero() && !now.Withdrawn() {
		return route.Refusal(api.CodeStale, "a node has already joined with this token; revoke the node's certificates instead (POST /v2/revocations)")
	}
	return route.WriteJSON(w, http.StatusOK, h.renderToken(now))
}

// tokenNamed finds a token by the first digits of its id.
func (h *Resource) tokenNamed(id string) (*access.Token, error) {
	var found *access.Token
	for t := range h.State.Snapshot().Tokens() {
		if !strings.HasPrefix(hex.EncodeToString(t.Hash[:]), id) {
			continue
		}
		if found != nil {
			return nil, route.BadParameter("id", "matches more than one token; use more digits")
		}
		found = t
	}
	if found == nil {
		return nil, route.Refusal(api.CodeNotFound, "there is no such token")
	}
	return found, nil
}

func (h *Resource) renderToken(t *access.Token) api.Token {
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
	case !h.Authority.Vouched(t):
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
