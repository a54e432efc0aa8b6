//go:build full

package registries_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// challenges replaces each challenge by these headers. In them, REALM stands for the URL of the token service, and
// PORT and HOST for its URLs at the registry's other addresses.
func challenges(headers ...string) change {
	return func(x *exchange) {
		if x.header.Get("Www-Authenticate") == "" {
			return
		}
		urls := strings.NewReplacer("REALM", x.url(x.Host, "/token"),
			"PORT", x.url(x.hub.otherPort, "/token"), "HOST", x.url(x.hub.otherHost, "/token"))
		x.header.Del("Www-Authenticate")
		for _, header := range headers {
			x.header.Add("Www-Authenticate", urls.Replace(header))
		}
	}
}

// tokens changes the JSON of each token.
func tokens(edit func(fields)) change {
	return each("", tokenKind, func(x *exchange) {
		var token fields
		json.Unmarshal(x.body, &token)
		edit(token)
		x.json(token)
	})
}

// needsParameter refuses a request for a token unless its query or form has that value.
func needsParameter(name, value string) change {
	return each("", tokenKind, func(x *exchange) {
		if !strings.Contains(x.FormValue(name), value) {
			x.fail(http.StatusBadRequest)
		}
	})
}

func oddLogins() []behaviour {
	const usual = `Bearer realm="REALM",service="hub"`
	all := []behaviour{
		{name: "an ordinary token"},
		{name: "only the field token", serve: both(each("POST", tokenKind, status(404)),
			tokens(func(t fields) { delete(t, "access_token") }))},
		{name: "only the field access_token", serve: tokens(func(t fields) { delete(t, "token") })},
		{name: "an empty field token", serve: tokens(func(t fields) { t["token"] = "" })},
		{name: "no expires_in", serve: tokens(func(t fields) { delete(t, "expires_in") })},
		{name: "expires_in is 0", serve: tokens(func(t fields) { t["expires_in"] = 0 })},
		{name: "expires_in is negative", serve: tokens(func(t fields) { t["expires_in"] = -1 })},
		{name: "expires_in is huge", serve: tokens(func(t fields) { t["expires_in"] = 1 << 40 })},
		{name: "expires_in is null", serve: tokens(func(t fields) { t["expires_in"] = nil })},
		{name: "issued_at is long ago", serve: tokens(func(t fields) { t["issued_at"] = "2001-01-01T00:00:00Z" })},
		{name: "a token has 16 KiB", serve: tokens(func(t fields) {
			t["token"] = t["token"].(string) + strings.Repeat("=", 16<<10)
			t["access_token"] = t["token"]
		})},
		{name: "a token has the type of plain text", serve: each("", tokenKind, set("Content-Type", "text/plain"))},
		{name: "a token is followed by other text",
			serve: each("", tokenKind, func(x *exchange) { x.body = append(x.body, "\nOK\n"...) })},
		{name: "a token comes with 201", serve: each("", tokenKind, func(x *exchange) { x.status = 201 })},
		{name: "a token is compressed for the transfer", serve: each("", tokenKind, compress)},
		{name: "POST for a token gets 405", serve: each("POST", tokenKind, status(405))},
		{name: "a token needs the service and the scope", serve: both(needsParameter("service", "hub"),
			needsParameter("scope", "repository:"+repository+":pull"))},
		{name: "the token service redirects", serve: each("", tokenKind, func(x *exchange) {
			if x.URL.Path == "/token" {
				x.redirect(http.StatusTemporaryRedirect, "/new/token?"+x.URL.RawQuery)
			}
		})},
		{name: "a token expires early during a pull", only: containerd, serve: func(x *exchange) {
			if x.kind == manifestKind && x.Method == http.MethodGet && x.first {
				x.delay(3 * time.Second)
			}
			if x.kind != manifestKind && x.tokenAge > 2*time.Second {
				x.challenge()
				x.header["Www-Authenticate"][0] += `,error="invalid_token"`
			}
		}},
		{name: "the token service is on another port", serve: challenges(`Bearer realm="PORT",service="hub"`)},
		{name: "the token service is on another host", serve: challenges(`Bearer realm="HOST",service="hub"`)},
		{name: "a realm has a query",
			serve: both(challenges(`Bearer realm="REALM?tenant=a,b",service="hub"`), needsParameter("tenant", "a,b"))},
		{name: "a challenge in small letters", serve: challenges(`bearer realm="REALM",service="hub"`)},
		{name: "a challenge in capitals", serve: challenges(`BEARER Realm="REALM",SERVICE="hub"`)},
		{name: "a challenge with spaces", serve: challenges(`Bearer  service="hub",  realm="REALM" , scope=""`)},
		{name: "a challenge without quotes", serve: challenges(`Bearer service=hub,realm="REALM"`)},
		{name: "a challenge without a service", serve: challenges(`Bearer realm="REALM"`)},
		{name: "a challenge with a trailing comma", serve: challenges(usual + ",")},
		{name: "a challenge with escaped quotes", serve: both(needsParameter("service", `the "hub", b=c`),
			challenges(`Bearer service="the \"hub\", b=c",realm="REALM"`))},
		{name: "a challenge with a comma in its scope",
			serve: challenges(usual + `,scope="repository:` + repository + `:pull,push"`)},
		{name: "a challenge with a placeholder as its scope", serve: both(needsParameter("service", "hub"),
			challenges(usual+`,scope="repository:user/image:pull"`))},
		{name: "an unknown challenge comes first", serve: challenges("Negotiate", usual)},
		{name: "a second challenge in the same header", serve: challenges(usual + `, Basic realm="hub"`)},
		{name: "a Basic challenge comes first", only: containerd, serve: challenges(`Basic realm="hub"`, usual)},
		{name: "a Basic challenge comes second", only: containerd, serve: challenges(usual, `Basic realm="hub"`)},
	}
	for i := range all {
		all[i].access = passwordToken
	}
	return append(all, []behaviour{
		{name: "an anonymous token", access: anyToken},
		{name: "Basic", access: basic},
		{name: "Basic in small letters", access: basic, serve: challenges(`basic realm="hub", charset="UTF-8"`)},
		{name: "Basic without a realm", access: basic, serve: challenges("Basic")},
		{name: "Basic with a redirect", access: basic, serve: toStorage(307, atOtherHost)},
	}...)
}
