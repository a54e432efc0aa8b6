package verify

import (
	"context"
	"errors"
	"net/http"

	"ecs/proto/api"
)

// accessChecks call the routes for logins. They change nothing, because a rule would let somebody in.
type accessChecks struct{ caller }

func (s accessChecks) list(ctx context.Context) error {
	var got api.Access
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodGet, "/v2/access", "")
	if err == nil && got.Rules == nil {
		return errors.New("got no list of rules")
	}
	return err
}

// refuses returns a check that wants a request to fail with a status.
func (s accessChecks) refuses(status int, method, path, body string) func(context.Context) error {
	return func(ctx context.Context) error { return s.wantIfOffered(ctx, status, nil, method, path, body) }
}

func (s accessChecks) all() []Check {
	const openRule = `{"issuer":"https://issuer.invalid","audience":"verify","team":"verify","role":"read"}`
	const bad = http.StatusBadRequest
	return []Check{
		{"listAccess", "list the access rules", s.list},
		{"setAccessRule", "refuse an access rule without a condition",
			s.refuses(bad, http.MethodPut, "/v2/access/rules/verify", openRule)},
		{"blockPerson", "refuse a block without a person", s.refuses(bad, http.MethodPost, "/v2/access/blocks", "{}")},
		{"unblockPerson", "refuse to unblock without a person", s.refuses(bad, http.MethodDelete, "/v2/access/blocks", "")},
		{"logIn", "refuse a login without an ID token",
			s.refuses(http.StatusForbidden, http.MethodPost, "/v2/login", `{"token":"none"}`)},
	}
}
