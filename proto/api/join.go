package api

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// The roles of nodes.
const (
	NodeControl = "control"
	NodeAgent   = "agent"
)

// How long a join token may be valid.
const (
	DefaultTokenTTL = 15 * time.Minute
	MaxTokenTTL     = 365 * 24 * time.Hour
	// MaxTokenUses is the maximum number of nodes that one token may admit.
	MaxTokenUses = 1000
)

// tokenPrefix starts every join token, so that leaked ones can be recognised.
const tokenPrefix = "ecsjoin1."

// JoinToken is what a new node needs to get its first certificate: a secret, and the hash
// of the authority that it is to trust.
type JoinToken struct {
	Pin    [32]byte // SHA-256 of the authority's certificate, DER
	Secret [32]byte
}

// String returns the token in the form that people copy.
func (t JoinToken) String() string {
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(append(t.Pin[:], t.Secret[:]...))
}

// Hash identifies the token in the cluster, which does not store the secret.
func (t JoinToken) Hash() [32]byte { return sha256.Sum256(t.Secret[:]) }

// ParseJoinToken is the inverse of String. Errors never show the token.
func ParseJoinToken(s string) (JoinToken, error) {
	var t JoinToken
	text, ok := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	raw, err := base64.RawURLEncoding.Strict().DecodeString(text)
	// The decoder ignores line ends, but a token has only one valid form.
	if !ok || err != nil || strings.ContainsAny(text, "\r\n") || len(raw) != len(t.Pin)+len(t.Secret) {
		return JoinToken{}, errors.New("this is not a complete join token as `ecsctl ca token` prints it")
	}
	copy(t.Pin[:], raw)
	copy(t.Secret[:], raw[len(t.Pin):])
	return t, nil
}

// TokenRequest requests a join token.
type TokenRequest struct {
	Role string   `json:"role"`           // of the node: control or agent
	TTL  Duration `json:"ttl,omitzero"`   // default DefaultTokenTTL, at most MaxTokenTTL
	Uses int      `json:"uses,omitempty"` // how many nodes it admits: default 1, at most MaxTokenUses
}

// IssuedToken is a new join token. Its secret is in no other answer.
type IssuedToken struct {
	Token     string    `json:"token"`
	Role      string    `json:"role"`
	ExpiresAt time.Time `json:"expires_at"`
	Uses      int       `json:"uses,omitempty"` // how many nodes it admits, if more than 1
}

// The states of a join token.
const (
	TokenOpen      = "open"      // it can admit a node
	TokenUsed      = "used"      // used by Node
	TokenExpired   = "expired"   // its time is over
	TokenWithdrawn = "withdrawn" // withdrawn by an operator
	TokenVoid      = "void"      // the key that created it may no longer create tokens
)

// Token is a join token as stored, without its secret.
type Token struct {
	ID        string    `json:"id"` // SHA-256 of its secret, hexadecimal
	Role      string    `json:"role"`
	State     string    `json:"state"`
	CreatedAt time.Time `json:"created_at"`
	CreatedBy string    `json:"created_by,omitempty"` // a key
	ExpiresAt time.Time `json:"expires_at"`
	// SpentAt is when it was used or withdrawn.
	SpentAt time.Time `json:"spent_at,omitzero"`
	Node    string    `json:"node,omitempty"` // that used it
	// Uses is how many nodes it admits, if more than 1. Nodes are those that have used
	// it; nil: none. Nodes is a pointer because programs may compare tokens with ==, as
	// they could in release 1.0.0.
	Uses  int       `json:"uses,omitempty"`
	Nodes *[]string `json:"nodes,omitempty"`
}

// TokenList is all stored join tokens.
type TokenList struct {
	Tokens []Token `json:"tokens"`
}

// Admission requests a node's first certificate, with a join token or an identity.
type Admission struct {
	Token string `json:"token,omitempty"`
	// Identity is the signed identity of a Google Compute Engine instance, whose audience
	// contains the hash of the request's public key. Control nodes of older versions refuse
	// this member.
	Identity string `json:"identity,omitempty"`

	Role    string `json:"role"`    // of the node; it must be the token's
	Request string `json:"request"` // a certificate request, PEM; only its public key is used
	// AuthorityKey requests the private key of the cluster's authority for a control node,
	// so that it can admit others. Control nodes of older versions refuse this member.
	AuthorityKey bool `json:"authority_key,omitempty"`
}

// Admitted is what a new node needs.
type Admitted struct {
	Cluster     string   `json:"cluster"`
	Node        string   `json:"node"`               // its permanent id
	Certificate string   `json:"certificate"`        // PEM
	Authority   string   `json:"authority"`          // the cluster's, PEM
	GossipKey   string   `json:"gossip_key"`         // base64
	SealKey     string   `json:"seal_key,omitempty"` // base64; for control nodes
	Join        []string `json:"join"`               // gossip addresses
	// AuthorityKey is the private key of Authority, PEM, if it was requested. Its holder
	// controls the whole cluster.
	AuthorityKey string `json:"authority_key,omitempty"`
	// Settings, for control nodes, are the settings of the answering node that should be the
	// same on all control nodes, by their names, such as key-rate.
	Settings map[string]string `json:"settings,omitempty"`
}

// RevocationRequest revokes one certificate by its serial number, or all certificates
// that a node has so far.
type RevocationRequest struct {
	Node   string `json:"node,omitempty"`   // its id or name
	Serial string `json:"serial,omitempty"` // hexadecimal
	// Force accepts a node that the cluster does not know, by the id in its certificate.
	Force bool `json:"force,omitempty"`
}

// Revocation is a revoked certificate, or all certificates of a node up to RevokedAt.
type Revocation struct {
	Node      string    `json:"node,omitempty"`
	Serial    string    `json:"serial,omitempty"`
	RevokedAt time.Time `json:"revoked_at,omitzero"`
	RevokedBy string    `json:"revoked_by,omitempty"`
}

// RevocationList is all revocations.
type RevocationList struct {
	Revocations []Revocation `json:"revocations"`
}

// MakeToken creates a join token. If the answer is lost, the error is an *Uncertain. An
// unused token may then exist; it expires.
func (c *Client) MakeToken(ctx context.Context, r TokenRequest) (*IssuedToken, error) {
	return fetch[IssuedToken](ctx, c, call{method: http.MethodPost, path: "/v2/join/tokens", from: r, once: true})
}

// Tokens returns the stored join tokens. Used and expired ones are included until newer
// ones replace them.
func (c *Client) Tokens(ctx context.Context) ([]Token, error) {
	list, err := fetch[TokenList](ctx, c, call{method: http.MethodGet, path: "/v2/join/tokens"})
	return list.Tokens, err
}

// WithdrawToken makes a join token invalid. It is named by its ID or a unique prefix of
// it.
func (c *Client) WithdrawToken(ctx context.Context, id string) (*Token, error) {
	return fetch[Token](ctx, c, call{method: http.MethodDelete, path: "/v2/join/tokens/" + url.PathEscape(id)})
}

// Admit gets a new node its first certificate. It may be repeated with the same request
// while the token is valid. The caller must check the authority against the token's Pin.
func (c *Client) Admit(ctx context.Context, r Admission) (*Admitted, error) {
	return fetch[Admitted](ctx, c, call{method: http.MethodPost, path: "/v2/join", from: r})
}

// RevokeCertificate revokes a certificate at every node.
func (c *Client) RevokeCertificate(ctx context.Context, r RevocationRequest) (*Revocation, error) {
	return fetch[Revocation](ctx, c, call{method: http.MethodPost, path: "/v2/revocations", from: r})
}

// Revocations returns the revoked certificates.
func (c *Client) Revocations(ctx context.Context) ([]Revocation, error) {
	list, err := fetch[RevocationList](ctx, c, call{method: http.MethodGet, path: "/v2/revocations"})
	return list.Revocations, err
}
