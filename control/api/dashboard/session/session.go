// Package session signs browsers in to the dashboard, with a key and its secret or with a link from ecsctl.
package session

import (
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"strconv"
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

// Sessions signs browsers in to the dashboard. A session is a cookie with a token of auth.Signer.
type Sessions struct {
	*route.Env
	Tokens auth.Signer
}

// grant is the grant of a session that ends at a Unix time.
func grant(until int64) auth.Grant {
	return func(mac auth.MAC, key, stamp string) string {
		text := []byte("ecs dashboard session v1\x00")
		for _, part := range []string{key, stamp} {
			text = binary.BigEndian.AppendUint64(text, uint64(len(part)))
			text = append(text, part...)
		}
		sum := mac(binary.BigEndian.AppendUint64(text, uint64(until)))
		return strconv.FormatInt(until, 36) + "." + base64.RawURLEncoding.EncodeToString(sum)
	}
}

// Begin sets the cookie for a caller whose secret or link was checked.
func (s *Sessions) Begin(w http.ResponseWriter, r *route.Request, who access.Principal) error {
	now, life := s.Now(), sessionLifetime
	if !who.Until.IsZero() { // a session must not prolong a short-lived credential
		life = min(life, who.Until.Sub(now))
	}
	token, err := s.Tokens.Issue(who, grant(now.Add(life).Unix()))
	if err != nil {
		return err
	}
	setSession(w, r, token, int(life/time.Second))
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
	if err != nil || len(c.Value) > maxToken || s.Now().Unix() >= auth.ExpiryOf(c.Value) {
		return access.Principal{}, false
	}
	until := auth.ExpiryOf(c.Value)
	who, ok := s.Tokens.Check(c.Value, grant(until))
	return who.WithToken(time.Unix(until, 0)), ok
}
