package auth

import (
	"crypto/hmac"
	"encoding/base64"
	"iter"
	"strconv"
	"strings"

	"ecs/internal/access"
)

// Signer issues and checks the tokens that stand in for an API key: sessions of the dashboard, links to ports, and E2B's
// access tokens and upload URLs. A token is the name of its key in base64, a dot, and the text of a Grant. It needs no stored
// state, and is valid on every control node until the key is revoked or expires, or the secret with which it was requested ends.
// The methods may be called concurrently.
type Signer struct {
	Keys Authenticator
	MAC  MAC
}

// MAC computes a message authentication code with the cluster's key.
type MAC = func([]byte) []byte

// Grant returns the signed part of one token. Its MAC must cover the key, the key's stamp (see Authenticator.Holder), the kind
// of token and all that the token allows. Its bytes must never change, because the tokens of earlier releases stay valid.
type Grant func(mac MAC, key, stamp string) string

// Issue returns a token that ends with the secret that an authenticated caller has used. It returns ErrWrongSecret if
// that secret is no longer valid.
func (s Signer) Issue(caller access.Principal, grant Grant) (string, error) {
	for token, who := range s.Expected(caller.Key, grant) {
		if who.Proof == caller.Proof && s.Keys.StillValid(caller) {
			return token, nil
		}
	}
	return "", ErrWrongSecret
}

// Check returns for whom a token was issued. ok is false if the token has another grant, or its key is no longer valid.
func (s Signer) Check(token string, grant Grant) (who access.Principal, ok bool) {
	for want, who := range s.Expected(KeyOf(token), grant) {
		if hmac.Equal([]byte(token), []byte(want)) {
			return who, true
		}
	}
	return access.Principal{}, false
}

// Expected yields a token for each valid secret of a key. It is only for comparisons; use Issue for a token that is
// sent to a caller.
func (s Signer) Expected(key string, grant Grant) iter.Seq2[string, access.Principal] {
	return func(yield func(string, access.Principal) bool) {
		for stamp, who := range Holders(s.Keys, key) {
			if !yield(base64.RawURLEncoding.EncodeToString([]byte(key))+"."+grant(s.MAC, key, stamp), who) {
				return
			}
		}
	}
}

// Holders yields the stamp and the principal of each valid secret of a key, the present one first.
func Holders(keys Authenticator, key string) iter.Seq2[string, access.Principal] {
	return func(yield func(string, access.Principal) bool) {
		if who, stamp, ok := keys.Holder(key); !ok || !yield(stamp, who) {
			return
		}
		if who, stamp, ok := keys.FormerHolder(key); ok {
			yield(stamp, who)
		}
	}
}

// CreatorOf returns who has made a link to the dashboard. ok is false if the secret with which it was made is
// no longer valid.
func CreatorOf(keys Authenticator, t *access.Token) (_ access.Principal, ok bool) {
	for _, who := range Holders(keys, t.CreatedBy) {
		if t.MadeBy(who) {
			who.Until = t.SessionUntil
			return who, true
		}
	}
	return access.Principal{}, false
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
