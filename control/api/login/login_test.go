package login_test

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"ecs/control/cluster/settings"
	"ecs/control/limit"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
	"ecs/test/fake/issuer"
)

func TestBadTokensAreRefused(t *testing.T) {
	w, stranger := newWorld(t), issuer.Start(t)
	id := w.issuer
	w.logIn(ann) // each token below differs from this one in one way
	signed := func(method jwt.SigningMethod, key any) string {
		token := jwt.NewWithClaims(method, id.ClaimsOf(ann))
		token.Header["kid"], _ = id.Keypair().KeyID()
		text, err := token.SignedString(key)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	public, _ := x509.MarshalPKIXPublicKey(id.Keypair().PublicKey)
	publicPEM := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})
	fromStranger := stranger.TokenOf(ann) // the stranger still has the same key
	stranger.Rotate()
	valid, other := strings.Split(id.TokenOf(ann), "."), strings.Split(id.TokenOf(bob), ".")
	with := func(claim string, value any) string { return id.TokenOf(ann, issuer.Claims{claim: value}) }

	for name, c := range map[string]struct{ token, because string }{
		"wrong audience":     {with("aud", "other"), "audience"},
		"longer audience":    {with("aud", []string{"ecs2", "x-ecs"}), "audience"},
		"no audience":        {with("aud", nil), "audience"},
		"wrong issuer":       {fromStranger, "names the token's issuer"},
		"longer issuer":      {with("iss", id.URL+"/x"), "names the token's issuer"},
		"expired":            {with("exp", time.Now().Unix()-1), "expired at"},
		"never expires":      {with("exp", nil), "expired at"},
		"not yet valid":      {with("nbf", time.Now().Add(time.Hour).Unix()), "not before"},
		"no subject":         {with("sub", nil), "no subject"},
		"alg none":           {signed(jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType), "not signed"},
		"HS256, public key":  {signed(jwt.SigningMethodHS256, publicPEM), "not signed"},
		"foreign key":        {signed(jwt.SigningMethodRS256, stranger.Keypair().PrivateKey), "signature"},
		"empty signature":    {valid[0] + "." + valid[1] + ".", "signature"},
		"replaced claims":    {valid[0] + "." + other[1] + "." + valid[2], "signature"},
		"unverified":         {with("email_verified", false), "not verified"},
		"unverified as text": {with("email_verified", "false"), "not verified"},
		"not said verified":  {with("email_verified", nil), "not verified"},
		"no address":         {with("email", nil), "matches its claims"},
		"control characters": {with("email", "a\x1b[2J@example.com"), "not printable"},
		"access token":       {"ya29.a0Af", "not an ID token"},
	} {
		a := w.Do("POST", "/v2/login", loginBody(c.token, ""))
		if a.Status != http.StatusForbidden || !bytes.Contains(a.Body, []byte(c.because)) {
			t.Errorf("%s: got %d %s", name, a.Status, a.Body)
		}
	}
	for _, address := range []string{"ann@evilexample.com", "ann@example.com.evil.org", "ann@sub.example.com",
		"ann@example.co", "ann@examp1e.com", "ann@exаmple.com", "ann@example.com.", "ann@example.com@evil.org",
		"ann@evil.org@example.com", "example.com", "example.com@evil.org"} {
		w.refuses(id.TokenOf(address), "matches its claims")
	}
	if n := stranger.Requests.Load(); n != 0 {
		t.Errorf("an issuer that no rule names got %d requests", n)
	}
}

func TestTheClustersOwnIssuerIsRefused(t *testing.T) {
	w := newWorld(t)
	w.logIn(ann)
	w.own.Store(w.issuer.URL + "/")
	w.refuses(w.issuer.TokenOf(ann), "ECS cluster")
	w.Want(400, "ECS cluster", "PUT", "/v2/access/rules/a", w.issuer.Rule(ofDomain), boss...)
}

func TestSeveralMatchingRulesNeedAChoice(t *testing.T) {
	w := newWorld(t)
	w.allow("ops", strings.Replace(w.issuer.Rule(`"claims":{"groups":"ops"}`), `"run"`, `"operate"`, 1))
	token := w.issuer.TokenOf(ann, issuer.Claims{"groups": []string{"all", "ops"}})
	w.refuses(token, "ops (team research, role operate), staff (team research, role run)")
	got := succeeds[api.Credential](w, "POST", "/v2/login", loginBody(token, "ops"))
	if got.Role != "operate" || got.Person != ann {
		t.Errorf("got %+v", got)
	}
	w.Want(200, "", "GET", "/v2/nodes", "", as(got)...)
	w.Want(403, "matches no access rule", "POST", "/v2/login", loginBody(w.issuer.TokenOf(bob), "ops"))

	w.block(ann) // the rule ops knows her by another name
	w.Want(403, "blocked", "POST", "/v2/login", loginBody(token, "ops"))
}

func TestAnIssuerThatHangsHarmsNobodyElse(t *testing.T) {
	const callers = 30
	w, slow := newWorld(t), issuer.Start(t)
	w.allow("slow", slow.Rule(ofDomain))
	release := make(chan struct{})
	slow.Fault.Store(new(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release })))
	statuses := make(chan int, callers)
	var logins sync.WaitGroup
	for range callers {
		logins.Go(func() {
			a, _ := w.Try("POST", "/v2/login", loginBody(slow.TokenOf(ann), ""))
			statuses <- a.Status
		})
	}
	for range callers - 8 { // only eight may wait
		if status := <-statuses; status != http.StatusServiceUnavailable {
			t.Errorf("got %d, want 503", status)
		}
	}
	w.Want(200, "", "GET", "/v2/tasks", "", as(w.logIn(bob))...)
	if len(statuses) > 0 {
		t.Error("the others were served only after the issuer's timeout")
	}
	close(release)
	logins.Wait()
	if n := slow.Requests.Load(); n != 1 {
		t.Errorf("the issuer got %d requests, want 1", n)
	}
	slow.Fault.Store(nil)
	w.shift.Store(int64(6 * time.Second))
	w.Want(200, "", "POST", "/v2/login", loginBody(slow.TokenOf(ann), ""))
}

func TestLoginsAreLimitedInSizeAndRate(t *testing.T) {
	w := newWorld(t, func(c *apitest.Config) {
		c.Policy = func() *settings.Policy { return &settings.Policy{Limits: limit.Limits{DocsRate: 2}} }
	})
	w.Want(413, "", "POST", "/v2/login", loginBody(strings.Repeat("a", 41<<10), ""))
	body := loginBody(w.issuer.TokenOf(ann), "")
	for range 100 {
		if w.Do("POST", "/v2/login", body).Status == http.StatusTooManyRequests {
			return
		}
	}
	t.Error("no login was limited")
}

func TestTheAuditLogNamesThePersonAndHasNoSecret(t *testing.T) {
	var log apitest.Records
	w := newWorld(t, func(c *apitest.Config) {
		c.Log = slog.New(slog.NewJSONHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	good, bad := w.issuer.TokenOf("Ann@Example.com"), w.issuer.TokenOf("eve@evil.org")
	c := succeeds[api.Credential](w, "POST", "/v2/login", loginBody(good, ""))
	w.refuses(bad, "")
	w.schedule("nightly", c)
	w.Want(403, "", "GET", "/v2/keys", "", as(c)...)

	found := map[string]map[string]any{}
	apitest.Eventually(t, "four records", func() bool {
		for _, r := range w.Audit.All(t, 0) {
			found[fmt.Sprint(r["path"], " ", r["status"])] = r
		}
		return found["/v2/keys 403"] != nil && found["/v2/login 200"] != nil && found["/v2/login 403"] != nil
	})
	for name, r := range found {
		if (r["who"] == c.Key || name == "/v2/login 200") && r["person"] != ann {
			t.Errorf("got %v, want the person", r)
		}
	}
	if r := found["/v2/login 403"]; r["email"] != "eve@evil.org" || r["refused"] == nil {
		t.Errorf("got %v, want who was refused and why", r)
	}
	var snapshot bytes.Buffer
	if err := w.Snapshot().Write(&snapshot); err != nil {
		t.Fatal(err)
	}
	all := fmt.Sprint(w.Audit.All(t, 1), log.All(t, 1), snapshot.String())
	for _, secret := range []string{c.Secret, strings.Split(good, ".")[2], strings.Split(bad, ".")[2]} {
		if strings.Contains(all, secret) {
			t.Errorf("found %s", secret)
		}
	}
}
