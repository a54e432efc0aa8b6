package e2b

import (
	"encoding/hex"
	"strings"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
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
		who, until, ok := porttoken.Signer(h.Tokens).Check(token, porttoken.Scope{Task: id})
		if ok && (until.IsZero() || h.Now().Before(until)) {
			if t := h.State.Snapshot().Task(task.ID(id)); t == nil || !porttoken.IsRevoked(token, t) {
				return who.WithToken(until), nil // Unlike a link, this token expires only with its login.
			}
			if r.Header.Get(HeaderToken) == "" {
				return access.Principal{}, h.Gate.Refuse(r, porttoken.TrafficTokenRevoked)
			}
		}
	}
	token := r.Header.Get(HeaderToken)
	terms := TermsOf(token)
	if who, ok := h.Tokens.Check(token, terms.AccessTo(r.Header.Get(HeaderSandbox))); ok && !terms.HasExpired(h.Now()) {
		return terms.Holder(who), nil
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
