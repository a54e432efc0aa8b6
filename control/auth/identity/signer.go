package identity

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"time"

	"github.com/go-jose/go-jose/v4"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// Life is the time between the claims iat and exp.
	Life = time.Hour
	// RenewAfter is the age at which a running task's tokens are replaced.
	RenewAfter = Life / 2
	// backdating lets a verifier whose clock is slightly behind accept a new token.
	backdating = time.Minute

	// algorithm is one that both Google and AWS accept. RS256 is another, but takes 30 times as long.
	algorithm = jose.ES256
)

// Version identifies an issuer and its key. Tokens of another Version should be replaced.
type Version struct{ issuer, cluster, seed string }

// Signer signs tokens with one issuer and key. Its methods may be called concurrently.
type Signer struct {
	Version
	private *ecdsa.PrivateKey
	header  string // the first part of each token
}

func newSigner(box Box, version Version) (*Signer, error) {
	private, public, err := deriveKey(box, version.cluster, version.seed)
	if err != nil {
		return nil, err
	}
	header := fmt.Appendf(nil, `{"alg":%q,"kid":%q,"typ":"JWT"}`, algorithm, public.ID)
	return &Signer{Version: version, private: private, header: base64.RawURLEncoding.EncodeToString(header)}, nil
}

// deriveKey returns the key of a seed. Verifiers have copies of the result, so the derivation must never change.
func deriveKey(box Box, cluster, seed string) (private *ecdsa.PrivateKey, public api.JWK, err error) {
	// One hash in 2^32 is not a valid key of the curve.
	const tries = 4
	for try := range tries {
		secret := box.MAC(fmt.Appendf(nil, "signing key %q of cluster %q, try %d", seed, cluster, try))
		if private, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), secret); err == nil {
			public, err = publicKey(private)
			break
		}
	}
	if err != nil {
		return nil, api.JWK{}, fmt.Errorf("derive a signing key: %w", err)
	}
	return private, public, nil
}

// publicKey returns the public part of a key. Its ID is the thumbprint of RFC 7638.
func publicKey(private *ecdsa.PrivateKey) (public api.JWK, err error) {
	key := jose.JSONWebKey{Key: &private.PublicKey, Algorithm: string(algorithm), Use: "sig"}
	thumbprint, err := key.Thumbprint(crypto.SHA256)
	if err != nil {
		return public, err
	}
	key.KeyID = base64.RawURLEncoding.EncodeToString(thumbprint)
	text, err := key.MarshalJSON()
	if err != nil {
		return public, err
	}
	err = json.Unmarshal(text, &public)
	return public, err
}

// claims is the content of a token. The task's owner chooses nothing in it but the audience.
type claims struct {
	Issuer    string  `json:"iss"`
	Subject   string  `json:"sub"`
	Audience  string  `json:"aud"`
	IssuedAt  int64   `json:"iat"`
	NotBefore int64   `json:"nbf"`
	Expiry    int64   `json:"exp"`
	ID        string  `json:"jti"`
	Task      task.ID `json:"task_id"`
	Attempt   int     `json:"attempt"`
	Batch     task.ID `json:"batch_id,omitempty"`
}

// Tokens has tokens by the names of their identities.
type Tokens map[string]string

// Sign returns a token for each of some identities of a task's live attempt.
func (s *Signer) Sign(t *task.Task, identities []task.Identity, now time.Time) (Tokens, error) {
	issued := now.Add(-backdating)
	tokens := make(Tokens, len(identities))
	for _, id := range identities {
		token, err := s.sign(claims{
			Issuer:    s.issuer,
			Subject:   subject(s.cluster, t.Owner),
			Audience:  id.Audience,
			IssuedAt:  issued.Unix(),
			NotBefore: issued.Unix(),
			Expiry:    issued.Add(Life).Unix(),
			ID:        rand.Text(),
			Task:      t.ID,
			Attempt:   t.Live().Number,
			Batch:     t.Batch,
		})
		if err != nil {
			return nil, fmt.Errorf("sign the identity token %s: %w", id.Name, err)
		}
		tokens[id.Name] = token
	}
	return tokens, nil
}

// sign returns a token in the compact form of RFC 7515. The leader does this for each task, and package jose would
// need half as long again.
func (s *Signer) sign(c claims) (string, error) {
	payload, err := json.Marshal(c)
	if err != nil {
		return "", err
	}
	text := s.header + "." + base64.RawURLEncoding.EncodeToString(payload)
	digest := sha256.Sum256([]byte(text))
	// Without a source of randomness, the signature is that of RFC 6979, which is faster to make.
	encoded, err := s.private.Sign(nil, digest[:], crypto.SHA256)
	if err != nil {
		return "", err
	}
	var numbers struct{ R, S *big.Int }
	if _, err := asn1.Unmarshal(encoded, &numbers); err != nil {
		return "", err
	}
	// ES256 has both numbers with 32 bytes each, including any leading zeros.
	var signature [64]byte
	numbers.R.FillBytes(signature[:32])
	numbers.S.FillBytes(signature[32:])
	return text + "." + base64.RawURLEncoding.EncodeToString(signature[:]), nil
}
