// Package session signs browsers in to the dashboard, with a key and its secret or with a link from ecsctl.
package session

import (
	"crypto/hmac"
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/internal/access"
)

// Path is the path of the dashboard. Browsers send the cookie only to the pages below it.
const Path = "/ui/"

const (
	// sessionLifetime is how long a browser stays signed in.
	sessionLifetime = 12 * time.Hour
	// cookieBare and cookieSecure are the names of the session cookie without and with
	// TLS. Browsers accept a name with the prefix __Secure- only over HTTPS. They would
	// refuse one with __Host-, because that prefix requires the path /.
	cookieBare   = "ecs_session"
	cookieSecure = "__Secure-" + cookieBare
	// cookieEarlier is the name that released versions use with TLS. Their cookies have the path /.
	cookieEarlier = "__Host-" + cookieBare
	// maxToken is the maximum length of a session cookie.
	maxToken = 1024
)

// Sessions signs browsers in to the dashboard. A session is a cookie with a MAC, made with
// the cluster's key, over the API key, the expiry time and the stored hash of the secret. So
// it is valid on every control node and after a restart, without stored state. It becomes
// invalid when the key is revoked or its secret changes.
type Sessions struct {
	*route.Env
	Keys auth.Authenticator
	MAC  func([]byte) []byte
}

func (s *Sessions) sign(key, stamp string, until int64) []byte {
	text := []byte("ecs dashboard session v1\x00")
	for _, part := range []string{key, stamp} {
		text = binary.BigEndian.AppendUint64(text, uint64(len(part)))
		text = append(text, part...)
	}
	return s.MAC(binary.BigEndian.AppendUint64(text, uint64(until)))
}

// Begin sets the cookie for a key whose secret was checked.
func (s *Sessions) Begin(w http.ResponseWriter, r *route.Request, key string) error {
	_, stamp, ok := s.Keys.Holder(key)
	if !ok { // revoked since the check
		return route.WrongCredentials()
	}
	until := s.Now().Add(sessionLifetime).Unix()
	encode := base64.RawURLEncoding.EncodeToString
	token := strings.Join([]string{encode([]byte(key)), strconv.FormatInt(until, 36), encode(s.sign(key, stamp, until))}, ".")
	setSession(w, r, token, int(sessionLifetime/time.Second))
	return nil
}

// End signs the browser out.
func End(w http.ResponseWriter, r *route.Request) { setSession(w, r, "", -1) }

// setSession sets the session cookie. It also deletes any cookie that an earlier release has set, which would
// otherwise keep the browser signed in.
func setSession(w http.ResponseWriter, r *route.Request, token string, maxAge int) {
	name, earlier := cookieNames(r)
	c := http.Cookie{Name: name, Value: token, Path: Path, MaxAge: maxAge, HttpOnly: true, Secure: r.Secure, SameSite: http.SameSiteStrictMode}
	http.SetCookie(w, &c)
	if _, err := r.Cookie(earlier); err == nil {
		c.Name, c.Value, c.Path, c.MaxAge = earlier, "", "/", -1
		http.SetCookie(w, &c)
	}
}

func cookieNames(r *route.Request) (name, earlier string) {
	if r.Secure {
		return cookieSecure, cookieEarlier
	}
	return cookieBare, cookieBare
}

// sessionCookie returns the session cookie, or else the cookie of an earlier release. If both have the same name, the
// current one wins, because browsers send the cookie with the longer path first.
func sessionCookie(r *route.Request) (*http.Cookie, error) {
	name, earlier := cookieNames(r)
	if c, err := r.Cookie(name); err == nil {
		return c, nil
	}
	return r.Cookie(earlier)
}

// Sent reports whether the browser has sent a session, which need not be valid.
func Sent(r *route.Request) bool {
	c, err := sessionCookie(r)
	return err == nil && c.Value != ""
}

// Visitor returns the principal of the session in a request.
func (s *Sessions) Visitor(r *route.Request) (access.Principal, bool) {
	c, err := sessionCookie(r)
	if err != nil || len(c.Value) > maxToken {
		return access.Principal{}, false
	}
	parts := strings.Split(c.Value, ".")
	if len(parts) != 3 {
		return access.Principal{}, false
	}
	decode := base64.RawURLEncoding.Strict().DecodeString
	key, badKey := decode(parts[0])
	until, badEnd := strconv.ParseInt(parts[1], 36, 64)
	sum, badSum := decode(parts[2])
	if badKey != nil || badEnd != nil || badSum != nil {
		return access.Principal{}, false
	}
	who, stamp, ok := s.Keys.Holder(string(key))
	if !ok || !hmac.Equal(sum, s.sign(string(key), stamp, until)) || s.Now().Unix() >= until {
		return access.Principal{}, false
	}
	return who, true
}
