package verify

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"ecs/proto/api"
)

// identityChecks check what the cluster publishes about the identity tokens of tasks.
type identityChecks struct {
	caller
	described api.Identity
}

func (s *identityChecks) all(cluster *clusterChecks) []Check {
	return []Check{
		{"getIdentity", "describe the identity tokens of tasks", s.describe},
		{api.DiscoveryPath, "return the OpenID Connect discovery document", s.discovery},
		{api.JWKSPath, "return the keys that verify identity tokens", s.jwks},
		{"rotateSigningKey", "refuse to rotate the signing key without a step",
			cluster.refuses(http.MethodPost, "/v2/identity/rotate", "{}")},
	}
}

// describe fetches the description with which the other checks compare the public documents.
func (s *identityChecks) describe(ctx context.Context) error {
	err := s.wantIfOffered(ctx, http.StatusOK, &s.described, http.MethodGet, "/v2/identity", "")
	if err == nil && (s.described.Subject == "" || len(s.described.Keys) == 0) {
		return errors.New("the description lacks the subject or the keys")
	}
	return err
}

func (s *identityChecks) discovery(ctx context.Context) error {
	var got api.Discovery
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodGet, api.DiscoveryPath, "")
	if err == nil && (got.Issuer == "" || got.Issuer != s.described.Issuer) {
		return fmt.Errorf("got the issuer %q, want %q", got.Issuer, s.described.Issuer)
	}
	return err
}

func (s *identityChecks) jwks(ctx context.Context) error {
	var got api.JWKS
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodGet, api.JWKSPath, "")
	if err == nil && (len(s.described.Keys) == 0 || !slices.Contains(got.Keys, s.described.Keys[0].JWK)) {
		return errors.New("the key that signs is not published")
	}
	return err
}
