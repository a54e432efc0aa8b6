package e2b

import (
	"encoding/base64"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// expirySteps is the number of times at which a token can expire during the life of a login. A signed URL does not
// reveal its token, so the cluster has to try each of them.
const expirySteps = 12

// Terms are what an access token says besides its key.
type Terms struct {
	// Generation is that of the sandbox at the token's issue. Tokens of all generations allow calls, but only those of
	// the current generation can sign URLs.
	Generation string
	// Until is the Unix time at which the token expires with its login, or 0 if it ends only with its key.
	Until int64
}

// NewTerms returns the terms of a new token for a sandbox. The token of a login expires up to one of the expirySteps
// before the login does.
func NewTerms(sn *state.Snapshot, caller access.Principal, t *task.Task, now time.Time) Terms {
	terms := Terms{Generation: Generation(t)}
	step := expiryStep(sn, caller.Key)
	if step > 0 && !caller.Until.IsZero() && sn.LogVersion() >= state.LogVersionEndedAccess {
		terms.Until = caller.Until.Unix() / step * step
		if terms.HasExpired(now) { // The token then allows calls, but only a node that has seen it accepts its URLs.
			terms.Until = caller.Until.Unix()
		}
	}
	return terms
}

// PossibleExpiries yields each Terms.Until that a valid token of a key may have.
func PossibleExpiries(sn *state.Snapshot, key string, now time.Time) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		step := expiryStep(sn, key)
		if !yield(0) || step == 0 {
			return
		}
		for i := int64(1); i <= expirySteps+1; i++ { // Another node's clock may be ahead.
			if !yield((now.Unix()/step + i) * step) {
				return
			}
		}
	}
}

// expiryStep returns the seconds between the times at which the tokens of a person's key can expire, or 0 for any other
// key.
func expiryStep(sn *state.Snapshot, key string) int64 {
	k := sn.Key(key)
	if k == nil || k.Person() == "" {
		return 0
	}
	return (int64(k.Rule.Life/time.Second) + expirySteps - 1) / expirySteps
}

// TermsOf returns the terms that an unchecked access token names.
func TermsOf(token string) (terms Terms) {
	parts := strings.SplitN(token, ".", 4)
	if len(parts) > 2 {
		terms.Generation = parts[2]
	}
	if len(parts) > 3 {
		terms.Until, _ = strconv.ParseInt(parts[3], 36, 64) // The check refuses a malformed token.
	}
	return terms
}

// HasExpired reports whether a token with these terms has expired.
func (t Terms) HasExpired(now time.Time) bool { return t.Until != 0 && now.Unix() >= t.Until }

// Holder returns the principal of a caller who has a token with these terms for the key of who.
func (t Terms) Holder(who access.Principal) access.Principal {
	if t.Until == 0 {
		return who
	}
	return who.WithToken(time.Unix(t.Until, 0))
}

// AccessTo returns the auth.Grant for access tokens with these terms that allow calls into the given sandbox.
func (t Terms) AccessTo(sandbox string) auth.Grant {
	suffix := t.Generation
	if t.Until != 0 {
		suffix += "." + strconv.FormatInt(t.Until, 36)
	}
	return func(mac auth.MAC, key, stamp string) string {
		sum := mac(fmt.Appendf(nil, "ecs e2b access token v1\x00%q%q%q%s", key, stamp, sandbox, suffix))
		return strings.TrimSuffix(base64.RawURLEncoding.EncodeToString(sum)+"."+suffix, ".")
	}
}

// AccessTo is Terms.AccessTo for tokens without terms.
func AccessTo(sandbox string) auth.Grant { return Terms{}.AccessTo(sandbox) }

// Generation returns a text that changes whenever the links of a sandbox are revoked. It is empty until then, and if t is nil.
func Generation(t *task.Task) string {
	if t == nil || t.LinksRevokedAt.IsZero() {
		return ""
	}
	return strconv.FormatInt(t.LinksRevokedAt.UnixNano(), 36)
}
