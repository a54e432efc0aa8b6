package e2b

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/internal/task"
)

// Identify checks the credentials of a request. A call into a sandbox is attributed to the key for which the access token
// was issued. The Authorization header of such a call names a user in the sandbox, and not a key.
func (h *Env) Identify(r *route.Request) (access.Principal, error) {
	r.Action = r.Route.Name // so that the record of a refusal names the call
	if !Enters(r.Request) {
		if key, secret, ok := parseKey(r.Header.Get(headerKey)); ok {
			return h.Gate.Check(r, key, secret)
		}
		return access.Principal{}, h.Gate.Refuse(r, "X-API-KEY does not have a key of this cluster; `ecsctl e2b env` prints one as E2B_API_KEY")
	}
	// The SDK sends only the traffic token with its calls for contexts. That token must not run code, because visitors may have it.
	if r.URL.Path == "/contexts" || strings.HasPrefix(r.URL.Path, "/contexts/") {
		token, id := r.Header.Get(porttoken.HeaderToken), r.Header.Get(HeaderSandbox)
		if who, _, ok := porttoken.Signer(h.Tokens).Check(token, porttoken.Scope{Task: id}); ok {
			if t := h.State.Snapshot().Task(task.ID(id)); t == nil || !porttoken.IsRevoked(token, t) {
				return who, nil
			}
			if r.Header.Get(HeaderToken) == "" {
				return access.Principal{}, h.Gate.Refuse(r, porttoken.TrafficTokenRevoked)
			}
		}
	}
	token := r.Header.Get(HeaderToken)
	if who, ok := h.Tokens.Check(token, AccessSince(r.Header.Get(HeaderSandbox), generationOf(token))); ok {
		return who, nil
	}
	return access.Principal{}, h.Gate.Refuse(r, "the access token is missing or wrong, or "+route.KeyEnded+
		"; connect to the sandbox again")
}

// parseKey returns the key and the secret in an API key of E2B's form, which is e2b_ and then
// KEY:SECRET in hexadecimal. Some clients refuse any other form.
func parseKey(text string) (key, secret string, ok bool) {
	digits, prefixed := strings.CutPrefix(text, "e2b_")
	both, err := hex.DecodeString(digits)
	if !prefixed || err != nil {
		return "", "", false
	}
	return strings.Cut(string(both), ":")
}

// AccessTo returns the auth.Grant for access tokens that allow calls into the given sandbox.
func AccessTo(sandbox string) auth.Grant { return AccessSince(sandbox, "") }

// AccessSince is like AccessTo, for the tokens of one Generation. Tokens of all generations allow calls, but only those of
// the current generation can sign URLs.
func AccessSince(sandbox, generation string) auth.Grant {
	return func(mac auth.MAC, key, stamp string) string {
		sum := mac(fmt.Appendf(nil, "ecs e2b access token v1\x00%q%q%q%s", key, stamp, sandbox, generation))
		return strings.TrimSuffix(base64.RawURLEncoding.EncodeToString(sum)+"."+generation, ".")
	}
}

// Generation returns a text that changes whenever the links of a sandbox are revoked. It is empty until then, and if t is nil.
func Generation(t *task.Task) string {
	if t == nil || t.LinksRevokedAt.IsZero() {
		return ""
	}
	return strconv.FormatInt(t.LinksRevokedAt.UnixNano(), 36)
}

// generationOf returns the Generation that an unchecked access token names.
func generationOf(token string) string {
	if parts := strings.SplitN(token, ".", 3); len(parts) == 3 {
		return parts[2]
	}
	return ""
}
