// Package porttoken makes and checks the tokens that open the HTTP addresses of a task's ports.
package porttoken

import (
	"fmt"
	"strconv"
	"time"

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

// Signer is an auth.Signer for the tokens of ports.
type Signer auth.Signer

// Issue returns a token that expires at until, rounded down to a second, or never if that is zero.
func (s Signer) Issue(caller access.Principal, scope Scope, until time.Time) (string, error) {
	return auth.Signer(s).Issue(caller, scope.grant(max(until.Unix(), 0)))
}

// Check returns for whom a token was issued, and when it expires. The caller must compare that with the time. ok is false if
// the token is not for exactly this scope, or its key is no longer valid.
func (s Signer) Check(token string, scope Scope) (who access.Principal, until time.Time, ok bool) {
	seconds := auth.ExpiryOf(token)
	if who, ok = auth.Signer(s).Check(token, scope.grant(seconds)); ok && seconds > 0 {
		until = time.Unix(seconds, 0)
	}
	return who, until, ok
}

// grant writes 128 bits of the MAC in hexadecimal, which keeps links short and safe from the markup of chats.
func (s Scope) grant(until int64) auth.Grant {
	return func(mac auth.MAC, key, stamp string) string {
		sum := mac(fmt.Appendf(nil, "ecs port token v1\x00%q%q%q%d %d", key, stamp, s.Task, s.Port, until))
		return fmt.Sprintf("%s.%.16x", strconv.FormatInt(until, 36), sum)
	}
}
