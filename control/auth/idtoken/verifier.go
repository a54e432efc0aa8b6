// Package idtoken decides whom an OpenID Connect ID token admits. Verifier checks the token's signature and time,
// Token.Match compares its claims with an access rule, and CheckRule refuses the rules that would admit anybody.
//
// No error of this package contains a token.
package idtoken

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// algorithms has only those with public keys. With HS256, anybody could sign with the issuer's public key.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// ErrUnavailable means that a token could not be checked now, for lack of its issuer's keys. Any other error of this
// package refuses the token.
var ErrUnavailable = errors.New("the issuer's public keys are not available")

// Unchecked is a token whose signature has not been checked.
type Unchecked struct {
	Issuer string // as CanonicalIssuer returns it

	text   string
	signed *jose.JSONWebSignature
}

// Parse reads a token, and refuses one without a signature.
func Parse(text string) (*Unchecked, error) {
	signed, err := jose.ParseSignedCompact(text, algorithms)
	if _, wrong := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); wrong {
		return nil, errors.New("the token is not signed with a public-key algorithm such as RS256 or ES256")
	}
	var claims struct {
		Issuer string `json:"iss"`
	}
	if err != nil || json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &claims) != nil {
		return nil, errors.New("the text is not an ID token, which has three parts with dots between them; " +
			"an access token does not work")
	}
	return &Unchecked{Issuer: CanonicalIssuer(claims.Issuer), text: text, signed: signed}, nil
}

// Verifier checks tokens, and caches the public keys of their issuers. Its methods may be called concurrently.
type Verifier struct {
	client *http.Client
	now    func() time.Time
	log    *slog.Logger

	mu      sync.Mutex
	issuers map[string]*issuerKeys
}

// NewVerifier returns a Verifier that reaches issuers through transport. It does no I/O.
func NewVerifier(transport http.RoundTripper, now func() time.Time, log *slog.Logger) *Verifier {
	return &Verifier{client: newClient(transport), now: now, log: log, issuers: map[string]*issuerKeys{}}
}

// Verify checks a token's signature and time. It contacts the token's issuer, so the caller must first make sure that
// an admin has named that issuer. The audience is left to Token.Match.
func (v *Verifier) Verify(ctx context.Context, u *Unchecked) (*Token, error) {
	config := &oidc.Config{SkipClientIDCheck: true, Now: v.now}
	for _, name := range algorithms {
		config.SupportedSigningAlgs = append(config.SupportedSigningAlgs, string(name))
	}
	payload, err := v.keysOf(u.Issuer).verify(ctx, u.signed)
	if err != nil {
		return nil, err
	}
	checked, err := oidc.NewVerifier(u.Issuer, verifiedPayload(payload), config).Verify(ctx, u.text)
	if expired, ok := errors.AsType[*oidc.TokenExpiredError](err); ok {
		return nil, fmt.Errorf("the token expired at %s; get a new one", expired.Expiry.UTC().Format(time.RFC3339))
	}
	if err != nil {
		return nil, fmt.Errorf("the token is not valid: %.200q", strings.TrimPrefix(err.Error(), "oidc: "))
	}
	return newToken(u.Issuer, checked.Audience, payload)
}

func (v *Verifier) keysOf(issuer string) *issuerKeys {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.issuers[issuer] == nil {
		v.issuers[issuer] = newIssuerKeys(v, issuer)
	}
	return v.issuers[issuer]
}

// verifiedPayload is an oidc.KeySet for the one token whose signature has just been checked. Package oidc keeps only
// the text of a key set's errors, so ErrUnavailable would be lost if it called the check itself.
type verifiedPayload []byte

// VerifySignature implements oidc.KeySet.
func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }
