package session_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ecs/control/api/dashboard/session"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/test/fake/apitest"
)

func TestForgedSessionsAreRefused(t *testing.T) {
	now := time.Now()
	sessions := &session.Sessions{Env: &route.Env{Now: func() time.Time { return now }}, Tokens: auth.Signer{Keys: apitest.Pairs{apitest.Olga: "o-secret", apitest.Root: "r-secret"}, MAC: apitest.Seals{}.MAC}}
	rec := httptest.NewRecorder()
	if err := sessions.Begin(rec, &route.Request{Request: httptest.NewRequest(http.MethodGet, "/", nil)}, access.Principal{Key: apitest.Olga}); err != nil {
		t.Fatal(err)
	}
	token := rec.Result().Cookies()[0].Value
	as := func(token string) bool {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.AddCookie(&http.Cookie{Name: "ecs_session", Value: token})
		_, ok := sessions.Visitor(&route.Request{Request: r})
		return ok
	}
	if !as(token) {
		t.Fatal("the new session is not valid")
	}
	parts := strings.Split(token, ".")
	for i := range token { // change each character
		changed := []byte(token)
		changed[i] ^= 1
		if as(string(changed)) {
			t.Errorf("the session is still valid after a change at %d: %s", i, changed)
		}
	}
	for _, bad := range []string{"", "..", ".", "x", parts[0] + ".zzzzzzz." + parts[2], "cm9vdA." + parts[1] + "." + parts[2], token + ".", token + "=", strings.Repeat("x", 5000)} {
		if as(bad) {
			t.Errorf("%.60q is accepted as a session", bad)
		}
	}
	now = now.Add(12*time.Hour - time.Second)
	if !as(token) {
		t.Error("the session ended too early")
	}
	now = now.Add(time.Second)
	if as(token) {
		t.Error("the session did not end")
	}
}

// replacing is a keyring in which a key gets a new secret just after the old one was checked.
type replacing struct{ apitest.Pairs }

func (replacing) StillValid(access.Principal) bool { return false }

func TestASecretThatIsReplacedDuringTheSignInGetsNoSession(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Auth = replacing{c.Auth.(apitest.Pairs)} })
	b := w.Browser()
	if a := b.SignIn(apitest.Alice); a.Status == http.StatusSeeOther || len(b.CookiesFor(session.Path)) > 0 {
		t.Errorf("got the status %d and the cookies %v, want a refusal", a.Status, b.CookiesFor(session.Path))
	}
}
