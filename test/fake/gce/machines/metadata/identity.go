package metadata

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"net/http"
	"net/url"
	"time"
)

// Keys sign the identity tokens of instances. They are served as Google serves its own at
// https://www.googleapis.com/oauth2/v3/certs.
type Keys struct {
	private *rsa.PrivateKey
	id      string
}

// NewKeys makes a key.
func NewKeys() (*Keys, error) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, fmt.Errorf("make a key for identity tokens: %w", err)
	}
	sum := sha256.Sum256(private.N.Bytes())
	return &Keys{private: private, id: fmt.Sprintf("%x", sum[:20])}, nil
}

// ServeHTTP answers with the public keys, as a JSON Web Key Set.
func (k *Keys) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json; charset=UTF-8")
	w.Header().Set("Cache-Control", "public, max-age=3600, must-revalidate, no-transform")
	_ = json.NewEncoder(w).Encode(map[string]any{"keys": []any{map[string]string{ // the caller may have gone
		"kty": "RSA", "alg": "RS256", "use": "sig", "kid": k.id,
		"n": base64.RawURLEncoding.EncodeToString(k.private.N.Bytes()),
		"e": base64.RawURLEncoding.EncodeToString(big.NewInt(int64(k.private.E)).Bytes()),
	}}})
}

// Sign makes a JSON Web Token of claims, signed with RS256. Tests use it to make tokens that
// no metadata server gives.
func (k *Keys) Sign(claims map[string]any) (string, error) {
	head, err := json.Marshal(map[string]string{"alg": "RS256", "kid": k.id, "typ": "JWT"})
	if err != nil {
		return "", err
	}
	body, err := json.Marshal(claims)
	if err != nil {
		return "", fmt.Errorf("write the claims of a token: %w", err)
	}
	signed := base64.RawURLEncoding.EncodeToString(head) + "." + base64.RawURLEncoding.EncodeToString(body)
	sum := sha256.Sum256([]byte(signed))
	signature, err := rsa.SignPKCS1v15(nil, k.private, crypto.SHA256, sum[:])
	if err != nil {
		return "", fmt.Errorf("sign a token: %w", err)
	}
	return signed + "." + base64.RawURLEncoding.EncodeToString(signature), nil
}

// Claims are those of the identity token with format=full that the metadata server of an
// instance gives at this time, as
// https://cloud.google.com/compute/docs/instances/verifying-instance-identity lists them.
func (i Instance) Claims(audience string, now time.Time) map[string]any {
	subject := fmt.Sprint(1e17 + i.ProjectNumber)
	return map[string]any{
		"iss": "https://accounts.google.com", "aud": audience, "iat": now.Unix(), "exp": now.Add(time.Hour).Unix(),
		"sub": subject, "azp": subject, "email": i.Account, "email_verified": true,
		"google": map[string]any{"compute_engine": map[string]any{
			"project_id": i.Project, "project_number": i.ProjectNumber, "zone": i.Zone,
			"instance_id": fmt.Sprint(i.ID), "instance_name": i.Name, "instance_creation_timestamp": i.Created.Unix(),
		}},
	}
}

func (s *Server) identity(query url.Values) reply {
	audience := query.Get("audience")
	if audience == "" {
		return reply{http.StatusBadRequest, "text/html; charset=UTF-8", "non-empty audience parameter required\n"}
	}
	claims := s.instance.Claims(audience, time.Now())
	if query.Get("format") != "full" {
		for _, name := range []string{"email", "email_verified", "google"} {
			delete(claims, name)
		}
	}
	token, err := s.keys.Sign(claims)
	if err != nil {
		return reply{http.StatusInternalServerError, "text/plain", err.Error()}
	}
	return text(token)
}
