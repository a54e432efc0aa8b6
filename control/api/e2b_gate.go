package api

import (
	"crypto/hmac"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ecs/control/api/e2b"
	"ecs/internal/access"
	"ecs/proto/api"
)

// admitE2B is like admitCaller for a request of E2B's API. A call into a sandbox counts for the key
// that got its access token. Its Authorization header names a user of the sandbox, and not a key.
func (g *gate) admitE2B(w http.ResponseWriter, r *http.Request) (end func(), err error) {
	var who access.Principal
	key, secret, wellFormed := e2b.ParseKey(r.Header.Get(e2b.HeaderKey))
	switch {
	case e2b.Enters(r):
		var ok bool
		if who, ok = g.sessions.holderOfToken(r.Header.Get(e2b.HeaderToken), r.Header.Get(e2b.HeaderSandbox)); !ok {
			err = g.refuseAddress(r, "the access token is missing or wrong, or its key was revoked; connect to the sandbox again. Signed URLs are not supported")
		}
	case wellFormed:
		who, err = g.check(w, r, key, secret, true)
	default:
		err = g.refuseAddress(r, "X-API-KEY does not have a key of this cluster; `ecsctl e2b env` prints one as E2B_API_KEY")
	}
	if err != nil {
		return nil, err
	}
	if end, err = g.admitKey(r, who); err == nil && !who.Role.May(access.Run) {
		end()
		return nil, refusal(api.CodeForbidden, fmt.Sprintf("the key has the role %s; this request needs the role %s", who.Role, access.Run))
	}
	return end, err
}

// refuseAddress counts a request without valid credentials for its address, and returns its refusal.
func (g *gate) refuseAddress(r *http.Request, detail string) error {
	end, err := g.callers.Address(r, time.Now())
	if err != nil {
		return err
	}
	end(false)
	return refusal(api.CodeUnauthorized, detail)
}

// accessToken returns the token with which a key enters one sandbox. Like a session, it has a MAC
// made with the cluster's key, so it is valid on every control node until the key is revoked or its
// secret changes. ok is false if the key is not valid.
func (s *sessions) accessToken(key, sandbox string) (token string, who access.Principal, ok bool) {
	who, stamp, ok := s.keys.Holder(key)
	encode := base64.RawURLEncoding.EncodeToString
	sum := s.mac(fmt.Appendf(nil, "ecs e2b access token v1\x00%q%q%q", key, stamp, sandbox))
	return encode([]byte(key)) + "." + encode(sum), who, ok
}

// holderOfToken returns the principal of the key that got an access token for that sandbox.
func (s *sessions) holderOfToken(token, sandbox string) (access.Principal, bool) {
	name, _, _ := strings.Cut(token, ".")
	key, err := base64.RawURLEncoding.DecodeString(name)
	if err != nil || len(token) > maxToken {
		return access.Principal{}, false
	}
	want, who, ok := s.accessToken(string(key), sandbox)
	if !hmac.Equal([]byte(token), []byte(want)) || !ok {
		return access.Principal{}, false
	}
	return who, true
}
