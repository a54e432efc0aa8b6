// Package tokens verifies the identity tokens of tasks with go-oidc, as another service would.
package tokens

import (
	"context"
	"crypto"
	"encoding/json"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"ecs/proto/api"
)

// Claims is the content of a verified token.
type Claims struct {
	Subject string `json:"sub"`
	ID      string `json:"jti"`
	Task    string `json:"task_id"`
	Attempt int    `json:"attempt"`
	Batch   string `json:"batch_id"`

	IssuedAt, Expiry time.Time `json:"-"`
}

// Verify checks a token with a copy of a cluster's issuer and keys, as Google does with uploaded keys.
func Verify(ctx context.Context, trusted *api.Identity, audience, token string) (Claims, error) {
	text, err := json.Marshal(trusted.JWKS())
	if err != nil {
		return Claims{}, err
	}
	var set jose.JSONWebKeySet
	if err := json.Unmarshal(text, &set); err != nil {
		return Claims{}, err
	}
	var keys []crypto.PublicKey
	for _, key := range set.Keys {
		keys = append(keys, key.Key)
	}
	config := &oidc.Config{ClientID: audience, SupportedSigningAlgs: []string{oidc.ES256}}
	return VerifyWith(ctx, oidc.NewVerifier(trusted.Issuer, &oidc.StaticKeySet{PublicKeys: keys}, config), token)
}

// VerifyWith checks a token with any verifier.
func VerifyWith(ctx context.Context, verifier *oidc.IDTokenVerifier, token string) (Claims, error) {
	verified, err := verifier.Verify(ctx, token)
	if err != nil {
		return Claims{}, err
	}
	claims := Claims{IssuedAt: verified.IssuedAt, Expiry: verified.Expiry}
	err = verified.Claims(&claims)
	return claims, err
}
