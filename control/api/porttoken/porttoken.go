// Package porttoken makes and checks the tokens that open the HTTP addresses of a task's ports.
//
// A token has a MAC, made with the cluster's key, over an API key, the stored hash of its secret, a task, a port and an
// expiry. So it is valid on every control node without stored state, until the key is revoked or its secret changes.
package porttoken

import (
	"crypto/hmac"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/internal/access"
)

// The headers with which E2B's clients name a port, and send the token for all ports of a task.
const (
	HeaderTask  = "E2b-Sandbox-Id"
	HeaderPort  = "E2b-Sandbox-Port"
	HeaderToken = "E2b-Traffic-Access-Token"
)

// Scope is what a token opens.
type Scope struct {
	Task string
	Port uint16 // 0 in the token for all ports
}

// Signer makes and checks tokens. Its methods may be called concurrently.
type Signer struct {
	Keys auth.Authenticator
	MAC  func([]byte) []byte
}

// Issue returns a token that expires at until, rounded down to a second, or never if that is zero. It fails if the
// caller's key has changed since it was checked.
func (s Signer) Issue(caller access.Principal, scope Scope, until time.Time) (string, error) {
	token, _, ok := s.sign(caller.Key, scope, max(until.Unix(), 0))
	if !ok || !s.Keys.StillValid(caller) {
		return "", route.WrongCredentials()
	}
	return token, nil
}

// Check returns for whom a token was issued, and when it expires. The caller must compare that with the time. ok is false if
// the token is not for exactly this scope, or its key is no longer valid.
func (s Signer) Check(token string, scope Scope) (who access.Principal, until time.Time, ok bool) {
	key, rest := split(token)
	digits, _, _ := strings.Cut(rest, ".")
	seconds, _ := strconv.ParseInt(digits, 36, 64) // a malformed token differs from the expected one
	want, who, ok := s.sign(key, scope, seconds)
	if !hmac.Equal([]byte(token), []byte(want)) || !ok {
		return access.Principal{}, time.Time{}, false
	}
	if seconds > 0 {
		until = time.Unix(seconds, 0)
	}
	return who, until, true
}

// NamesKey reports whether a text begins as the tokens of ECS do, with the name of a valid key.
func (s Signer) NamesKey(text string) bool {
	key, rest := split(text)
	_, _, ok := s.Keys.Holder(key)
	return ok && rest != ""
}

func split(token string) (key, rest string) {
	name, rest, _ := strings.Cut(token, ".")
	decoded, err := base64.RawURLEncoding.DecodeString(name)
	if err != nil {
		return "", ""
	}
	return string(decoded), rest
}

// sign writes 128 bits of the MAC in hexadecimal, which keeps links short and safe from the markup of chats.
func (s Signer) sign(key string, scope Scope, until int64) (token string, who access.Principal, ok bool) {
	who, stamp, ok := s.Keys.Holder(key)
	sum := s.MAC(fmt.Appendf(nil, "ecs port token v1\x00%q%q%q%d %d", key, stamp, scope.Task, scope.Port, until))
	return fmt.Sprintf("%s.%s.%.16x", base64.RawURLEncoding.EncodeToString([]byte(key)), strconv.FormatInt(until, 36), sum), who, ok
}
