package e2b

import (
	"crypto/hmac"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/internal/access"
)

// identify checks the credentials of a request. A call into a sandbox is attributed to the key for which the access token
// was issued. The Authorization header of such a call names a user in the sandbox, and not a key.
func (h *Resource) identify(r *route.Request) (access.Principal, error) {
	r.Action = r.Route.Name // so that the record of a refusal names the call
	if !enters(r.Request) {
		if key, secret, ok := parseKey(r.Header.Get(headerKey)); ok {
			return h.Gate.Check(r, key, secret)
		}
		return access.Principal{}, h.Gate.Refuse(r, "X-API-KEY does not have a key of this cluster; `ecsctl e2b env` prints one as E2B_API_KEY")
	}
	// The SDK sends only the traffic token with its calls for contexts. That token must not run code, because visitors may have it.
	if r.URL.Path == "/contexts" || strings.HasPrefix(r.URL.Path, "/contexts/") {
		if who, _, ok := h.trafficTokens().Check(r.Header.Get(porttoken.HeaderToken), porttoken.Scope{Task: r.Header.Get(headerSandbox)}); ok {
			return who, nil
		}
	}
	token := r.Header.Get(headerToken)
	name, _, _ := strings.Cut(token, ".")
	if key, err := base64.RawURLEncoding.DecodeString(name); err == nil {
		if want, who, ok := h.accessToken(string(key), r.Header.Get(headerSandbox)); hmac.Equal([]byte(token), []byte(want)) && ok {
			return who, nil
		}
	}
	return access.Principal{}, h.Gate.Refuse(r, "the access token is missing or wrong, or its key was revoked; connect to the sandbox again")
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

// accessToken returns the token with which a key enters one sandbox. It has a MAC
// made with the cluster's key, so it is valid on every control node until the key is revoked or its
// secret changes. ok is false if the key is not valid.
func (h *Resource) accessToken(key, sandbox string) (token string, who access.Principal, ok bool) {
	who, stamp, ok := h.Gate.Keys.Holder(key)
	encode := base64.RawURLEncoding.EncodeToString
	sum := h.MAC(fmt.Appendf(nil, "ecs e2b access token v1\x00%q%q%q", key, stamp, sandbox))
	return encode([]byte(key)) + "." + encode(sum), who, ok
}

// trafficTokens returns the signer of the tokens that open all ports of a sandbox.
func (h *Resource) trafficTokens() porttoken.Signer {
	return porttoken.Signer{Keys: h.Gate.Keys, MAC: h.MAC}
}
