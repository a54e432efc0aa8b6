// Package porttoken makes and checks the tokens that open the HTTP addresses of a task's ports.
package porttoken

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/internal/task"
)

// The headers with which E2B's clients name a port, and send the token for all ports of a task.
const (
	HeaderTask  = "E2b-Sandbox-Id"
	HeaderPort  = "E2b-Sandbox-Port"
	HeaderToken = "E2b-Traffic-Access-Token"
)

// TrafficTokenRevoked is the refusal of a revoked token for all ports.
const TrafficTokenRevoked = "the traffic access token was revoked together with the sandbox's links; Sandbox.connect with the sandbox's id gives a new one"

// Scope is what a token opens.
type Scope struct {
	Task string
	Port uint16 // 0 in the token for all ports
	// Revoked is the task's LinksRevokedAt. Issue writes it into the token for IsRevoked, and Check ignores it.
	Revoked time.Time
}

// ScopeOf returns the scope of a new token for a port of a task.
func ScopeOf(t *task.Task, port uint16) Scope {
	return Scope{Task: string(t.ID), Port: port, Revoked: t.LinksRevokedAt}
}

// IsRevoked reports whether a valid token was issued before the links of its task were last revoked. A token with a later
// time than the task's is not, because it comes from a node whose state is newer.
func IsRevoked(token string, t *task.Task) bool {
	return generationOf(token) < generation(t.LinksRevokedAt)
}

func generation(revoked time.Time) int64 {
	if revoked.IsZero() {
		return 0
	}
	return revoked.UnixNano()
}

// generationOf returns the fourth part of an unchecked token, which it has only if the links were revoked before its issue.
func generationOf(token string) (n int64) {
	if parts := strings.SplitN(token, ".", 4); len(parts) == 4 {
		n, _ = strconv.ParseInt(parts[3], 36, 64) // Check refuses a malformed token
	}
	return n
}

// Signer is an auth.Signer for the tokens of ports.
type Signer auth.Signer

// Issue returns a token that expires at until, rounded down to a second, or never if that is zero. It expires with the
// caller's login at the latest.
func (s Signer) Issue(caller access.Principal, scope Scope, until time.Time) (string, error) {
	until = caller.Limit(until)
	return auth.Signer(s).Issue(caller, scope.grant(max(until.Unix(), 0), generation(scope.Revoked)))
}

// Check returns for whom a token was issued, and when it expires. The caller must compare that with the time, and call
// IsRevoked. ok is false if the token is not for exactly this task and port, or its key is no longer valid.
func (s Signer) Check(token string, scope Scope) (who access.Principal, until time.Time, ok bool) {
	seconds, issuedIn := auth.ExpiryOf(token), generationOf(token)
	if who, ok = auth.Signer(s).Check(token, scope.grant(seconds, issuedIn)); ok && seconds > 0 {
		until = time.Unix(seconds, 0)
	}
	return who, until, ok
}

// grant writes 128 bits of the MAC in hexadecimal, which keeps links short and safe from the markup of chats.
func (s Scope) grant(until, generation int64) auth.Grant {
	return func(mac auth.MAC, key, stamp string) string {
		var suffix string // the tokens of earlier releases have none
		if generation != 0 {
			suffix = "." + strconv.FormatInt(generation, 36)
		}
		sum := mac(fmt.Appendf(nil, "ecs port token v1\x00%q%q%q%d %d%s", key, stamp, s.Task, s.Port, until, suffix))
		return fmt.Sprintf("%s.%.16x%s", strconv.FormatInt(until, 36), sum, suffix)
	}
}
