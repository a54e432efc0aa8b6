package login

import (
	"testing"

	"ecs/control/auth/idtoken"
	"ecs/internal/access"
	"ecs/proto/api"
)

func FuzzParseBodies(f *testing.F) {
	f.Add(`{"token":"a.b.c","rule":"staff"}`)
	f.Add(`{"person":"Ann@example.com","stop":true}`)
	f.Add(`{"issuer":"accounts.google.com","audience":"a","team":"t","role":"run","claims":{"email":"A@b.c"},"life":"2h"}`)
	f.Add(`{"issuer":"https://a","audience":"a","team":"t","role":"run","domain":"é.","claims":{"":null}}`)
	f.Fuzz(func(t *testing.T, body string) {
		if r, err := parseCredentialRequest([]byte(body)); err == nil && (r.Token == "" || len(r.Token) > api.MaxIDToken) {
			t.Errorf("got %+v", r)
		}
		if b, err := parseBlock([]byte(body)); err == nil && (b.Person == "" || b.Person != access.FoldName(b.Person)) {
			t.Errorf("got %+v", b)
		}
		k, err := parseRule([]byte(body))
		if err != nil || idtoken.CheckRule(k.Rule, "") != nil {
			return
		}
		r := k.Rule
		if r.Audience == "" || r.Domain == "" && len(r.Claims) == 0 || r.Life > access.MaxCredentialLife || k.Team == "" {
			t.Errorf("got %+v", r)
		}
	})
}
