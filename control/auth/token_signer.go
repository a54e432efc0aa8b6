package auth

import (
	"crypto/hmac"
	"encoding/base64"
	"strconv"
	"strings"

	"ecs/internal/access"
)

// Signer issues and checks the tokens that stand in for an API key: sessions of the dashboard, links to ports, and E2B's
// access tokens and upload URLs. A token is the name of its key in base64, a dot, and the text of a Grant. It needs no stored
// state, and is valid on every control node until the key is revoked or its secret changes. The methods may be called concurrently.
type Signer struct {
	Keys Authenticator
	MAC  MAC
}

// MAC computes a message authentication code with the cluster's key.
type MAC = func([]byte) []byte

// Grant returns the signed part of one token. Its MAC must cover the key, the key's stamp (see Authenticator.Holder), the kind
// of token and all that the token allows. Its bytes must never change, because the tokens of earlier releases stay valid.
type Grant func(mac MAC, key, stamp string) string

// Issue returns a token for an authenticated caller. It returns ErrWrongSecret if the caller's key has changed since it was
// checked, because an old secret would otherwise get a token that lasts as long as the new one.
func (s Signer) Issue(caller access.Principal, grant Grant) (string, error) {
	token, _, ok := s.Expected(caller.Key, grant)
	if !ok || !s.Keys.StillValid(caller) {
		return "", ErrWrongSecret
	}
	return token, nil
}

// Check returns for whom a token was issued. ok is false if the token has another grant, or its key is no longer valid.
func (s Signer) Check(token string, grant Grant) (who access.Principal, ok bool) {
	want, who, ok := s.Expected(KeyOf(token), grant)
	if !hmac.Equal([]byte(token), []byte(want)) || !ok {
		return access.Principal{}, false
	}
	return who, true
}

// Expected returns the token that a key has now. It is only for comparisons; use Issue for a token that is sent to a caller.
func (s Signer) Expected(key string, grant Grant) (token string, who access.Principal, valid bool) {
	who, stamp, valid := s.Keys.Holder(key)
	return base64.RawURLEncoding.EncodeToString([]byte(key)) + "." + grant(s.MAC, key, stamp), who, valid
}

// KeyOf returns the key that an unchecked token names, or "" if the text does not look like a token.
func KeyOf(token string) string {
	name, rest, _ := strings.Cut(token, ".")
	key, err := base64.RawURLEncoding.DecodeString(name)
	if err != nil || rest == "" {
		return ""
	}
	return string(key)
}

// ExpiryOf returns the Unix time in an unchecked token whose grant begins with that time in base 36 and a dot.
func ExpiryOf(token string) int64 {
	_, rest, _ := strings.Cut(token, ".")
	digits, _, _ := strings.Cut(rest, ".")
	seconds, _ := strconv.ParseInt(digits, 36, 64) // Check refuses a malformed token
	return seconds
}
