package idtoken

import (
	"errors"
	"strings"
	"testing"

	"ecs/internal/access"
)

type claims = map[string]string

func TestRulesThatAdmitStrangersAreRefused(t *testing.T) {
	const own, okta = "https://ecs.example.com", "https://id.example.com"
	for _, c := range []struct {
		issuer, domain string
		claims         claims
		refusal        string
	}{
		{okta, "example.com", nil, ""},
		{okta, "", claims{"groups": "ops", "email_verified": "true"}, ""},
		{Google, "", claims{"email": "ann@gmail.com"}, ""},
		{GitHub, "", claims{"repository_id": "1", "ref": "refs/heads/main"}, ""},
		{"http://127.0.0.1:1/a", "example.com", nil, ""},
		{"http://[::1]:1", "example.com", nil, ""},

		{okta, "", nil, "admit anybody"},
		{okta, "", claims{"iss": okta, "aud": "a", "azp": "a", "email_verified": "true"}, "admit anybody"},
		{okta, "", claims{"name": "Ann"}, "admit anybody"},
		{Google, "", claims{"unknown": "x"}, "admit anybody"},
		{GitHub, "", claims{"ref": "refs/heads/main", "job_workflow_ref": "a/b", "actor": "ann"}, "admit anybody"},
		{okta, "", claims{"groups": " "}, "whole value"},
		{okta, "example.com", claims{"groups": ""}, "whole value"},
		{GitHub, "", claims{"repository": "example/*"}, "whole value"},
		{Google, "gmail.com", nil, "anybody can get"},
		{Google, "", claims{"hd": "GMail.com"}, "anybody can get"},
		{okta, ".example.com", nil, "whole name"},
		{okta, "@example.com", nil, "whole name"},
		{okta, "com", nil, "whole name"},
		{"http://id.example.com", "example.com", nil, "must use https"},
		{"http://127.0.0.1.example.com", "example.com", nil, "must use https"},
		{"http://127.0.0.1@id.example.com", "example.com", nil, "must be a URL"},
		{"", "example.com", nil, "must be a URL"},
		{own, "example.com", nil, "ECS cluster"},
		{"https://ECS.example.com/", "example.com", nil, "ECS cluster"},
		{"https://a.ECS.internal.:443/x", "example.com", nil, "ECS cluster"},
	} {
		err := CheckRule(&access.Rule{Issuer: c.issuer, Domain: c.domain, Claims: c.claims}, own)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestClaimsAreComparedAsWholeValues(t *testing.T) {
	const kim = `"email":"Kim@Example.com","email_verified":true`
	for _, c := range []struct {
		issuer, domain string
		claims         claims
		payload        string
		person         string
		err            error
	}{
		{Google, "example.com", nil, kim + `,"hd":"example.com"`, "kim@example.com", nil},
		{Google, "example.com", nil, kim, "", ErrClaims}, // a private account with a company's address
		{Google, "example.com", nil, kim + `,"hd":"example.org"`, "", ErrClaims},
		{Google, "", claims{"email": "k@a.b"}, `"email":"k@a.b","email_verified":"true"`, "k@a.b", nil},
		{Google, "", claims{"email": "k@a.b"}, `"email":"k@a.b"`, "", ErrUnverified},
		{Google, "", claims{"email": "k@a.b"}, `"email":"\u212a@a.b","email_verified":true`, "", ErrClaims},
		{GitHub, "", claims{"repository": "a/b"}, `"repository":"a/b"`, "a/b", nil},
		{GitHub, "", claims{"repository": "a/b"}, `"repository":"a/b2"`, "", ErrClaims},
		{GitHub, "", claims{"repository": "a/b"}, `"Repository":"a/b"`, "", ErrClaims},
		{GitHub, "", claims{"repository": "a/b", "repository_id": "1"}, `"repository":"a/b"`, "", ErrClaims},
		{"x", "", claims{"id": "9007199254740993"}, kim + `,"id":9007199254740993`, "kim@example.com", nil},
		{"x", "", claims{"id": "9007199254740992"}, `"id":9007199254740993`, "", ErrClaims},
		{"x", "", claims{"groups": "ops"}, kim + `,"groups":["a","ops"]`, "kim@example.com", nil},
		{"x", "", claims{"realm.roles": "ops"}, kim + `,"realm":{"roles":["ops"]}`, "kim@example.com", nil},
		{"x", "", claims{"realm.roles": "ops"}, kim + `,"realm":["ops"]`, "", ErrClaims},
		{"x", "", claims{"sub": "s"}, `"a":1`, "s", nil},
		{"x", "", claims{"groups": "ops"}, `"groups":["devops","a ops",["ops"],{"ops":1}]`, "", ErrClaims},
	} {
		rule := &access.Rule{Issuer: c.issuer, Audience: "a", Domain: c.domain, Claims: c.claims}
		rule.PersonClaim = DefaultPersonClaim(rule)
		token, err := newToken(c.issuer, []string{"a"}, []byte(`{"sub":"s",`+c.payload+`}`))
		if err != nil {
			t.Fatal(err)
		}
		if person, err := token.Match(rule); person != c.person || !errors.Is(err, c.err) {
			t.Errorf("%+v: got %q, %v", c, person, err)
		}
		if rule.Issuer += "2"; !errors.Is(second(token.Match(rule)), ErrAudience) {
			t.Errorf("%+v: the rule of another issuer was applied", c)
		}
	}
}

func second(_ string, err error) error { return err }

func TestARemoteIssuerCannotNameUnsafeKeys(t *testing.T) {
	for keys, isSafe := range map[string]bool{"https://keys.test/a": true, "http://keys.test/a": false,
		"http://127.0.0.1:8448/": false, "https://localhost/": false, "": false, "%": false} {
		if err := checkKeysURL("https://id.test", keys); (err == nil) != isSafe {
			t.Errorf("%s: got %v", keys, err)
		}
	}
}

func FuzzMatch(f *testing.F) {
	f.Add(`{"sub":"s","email":"a@example.com","email_verified":true,"groups":["ops"]}`)
	f.Add(`{"sub":1,"email":["a@example.com"],"email_verified":"true","groups":"ops"}`)
	rule := &access.Rule{Audience: "a", Domain: "example.com", Claims: claims{"groups": "ops"}, PersonClaim: ClaimEmail}
	f.Fuzz(func(t *testing.T, payload string) {
		token, err := newToken("", []string{"a"}, []byte(payload))
		if err != nil {
			return
		}
		person, err := token.Match(rule)
		if err == nil && (!strings.HasSuffix(person, "@example.com") || strings.Count(person, "@") != 1) {
			t.Errorf("admitted %q", person)
		}
	})
}
