package api

import (
	"context"
	"net/http"
	"time"
)

// IdentityDir is the directory in a container that has one token for each name in TaskRequest.Identity.
const IdentityDir = "/.ecs/identity"

// These names in TaskRequest.Identity need no audience. They also set the files and variables that the libraries of
// that cloud read.
const (
	IdentityGoogle = "google"
	IdentityAWS    = "aws"
)

// AWSAudience is the audience of IdentityAWS, unless the task names another.
const AWSAudience = "sts.amazonaws.com"

// The paths of the OpenID Connect documents, which need no key.
const (
	DiscoveryPath = "/.well-known/openid-configuration"
	JWKSPath      = "/.well-known/jwks.json"
)

// Identity describes the tokens that the cluster gives to the tasks of one owner.
type Identity struct {
	Issuer string `json:"issuer"` // the claim iss
	// DefaultIssuer is true if Issuer is the default, which is no reachable address. Verifiers then need a copy of the
	// public keys.
	DefaultIssuer bool   `json:"default_issuer,omitempty"`
	Owner         string `json:"owner"`   // a key, or team:NAME
	Subject       string `json:"subject"` // the claim sub
	// GoogleProvider is the audience of IdentityGoogle. It is empty without the setting identity_google_provider.
	GoogleProvider string `json:"google_provider,omitempty"`
	// AWSRole is the role that IdentityAWS assumes. It is empty without the setting identity_aws_role_prefix.
	AWSRole string `json:"aws_role,omitempty"`
	// Keys are the keys that the cluster publishes, beginning with the one that signs.
	Keys []SigningKey `json:"keys"`
}

// SigningKey is a key with which the cluster signs tokens, has signed them, or will sign them.
type SigningKey struct {
	State string    `json:"state"`          // KeySigning, KeyNext or KeyRetired
	Until time.Time `json:"until,omitzero"` // when a retired key is no longer published
	JWK   JWK       `json:"jwk"`
}

// The values of SigningKey.State.
const (
	KeySigning = "signing"
	KeyNext    = "next"    // signs once the rotation is finished
	KeyRetired = "retired" // has signed tokens that may not have expired yet
)

// JWK is a public key in the format of RFC 7517. It has only the members that Google accepts in uploaded keys.
type JWK struct {
	Type      string `json:"kty"`
	Algorithm string `json:"alg"`
	Use       string `json:"use"`
	ID        string `json:"kid"`
	Curve     string `json:"crv"`
	X         string `json:"x"`
	Y         string `json:"y"`
}

// JWKS is the document at JWKSPath.
type JWKS struct {
	Keys []JWK `json:"keys"`
}

// JWKS returns the public keys as the cluster serves them at JWKSPath.
func (id *Identity) JWKS() JWKS {
	var set JWKS
	for _, key := range id.Keys {
		set.Keys = append(set.Keys, key.JWK)
	}
	return set
}

// Discovery is the document at DiscoveryPath, as OpenID Connect Discovery 1.0 defines it.
type Discovery struct {
	Issuer        string   `json:"issuer"`
	JWKSURI       string   `json:"jwks_uri"`
	ResponseTypes []string `json:"response_types_supported"`
	SubjectTypes  []string `json:"subject_types_supported"`
	Algorithms    []string `json:"id_token_signing_alg_values_supported"`
	Claims        []string `json:"claims_supported"`
}

// SigningKeyRotation is the body of POST /v2/identity/rotate.
type SigningKeyRotation struct {
	Step string `json:"step"` // RotationBegin, RotationFinish or RotationRevoke
}

// The steps of a rotation of the signing key, in their order.
const (
	// RotationBegin publishes a new key, which does not sign yet.
	RotationBegin = "begin"
	// RotationFinish makes the new key sign, and gives running tasks new tokens. The old key stays published until its
	// tokens have expired.
	RotationFinish = "finish"
	// RotationRevoke stops publishing the old key at once. It is only needed if a token or the key has leaked.
	RotationRevoke = "revoke"
)

// Identity describes the tokens of an owner's tasks. Only an admin may name an owner; empty means the caller's.
func (c *Client) Identity(ctx context.Context, owner string) (*Identity, error) {
	query := ListOptions{Owner: owner}.query()
	return fetch[Identity](ctx, c, call{method: http.MethodGet, path: "/v2/identity", query: query})
}

// Discovery returns the document that the cluster serves at DiscoveryPath.
func (c *Client) Discovery(ctx context.Context) (*Discovery, error) {
	return fetch[Discovery](ctx, c, call{method: http.MethodGet, path: DiscoveryPath})
}

// RotateSigningKey takes one step of a rotation of the key that signs the tokens of tasks. It needs the role admin. If
// the step does not follow the last one, the error has the code CodeRotation.
func (c *Client) RotateSigningKey(ctx context.Context, step string) (*Identity, error) {
	body := SigningKeyRotation{Step: step}
	return fetch[Identity](ctx, c, call{method: http.MethodPost, path: "/v2/identity/rotate", from: body})
}
