package keys_test

import (
	"net/http"
	"net/url"
	"sync"
	"testing"
	"time"

	"ecs/control/cluster/settings"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// keyWorld has the keys boss (an admin), ann and bob, and ends requests as a control node does.
type keyWorld struct {
	*apitest.E2BWorld
	t *testing.T
}

func newKeyWorld(t *testing.T, maxLife time.Duration) keyWorld {
	w := apitest.NewE2BWorldWith(t, func(c *apitest.Config) {
		c.Policy = func() *settings.Policy { return &settings.Policy{E2B: settings.DefaultE2B(), MaxKeyLife: maxLife} }
	}, access.Key{ID: "boss", Role: access.Admin}, access.Key{ID: "ann", Name: "crawler"}, access.Key{ID: "bob"})
	var ending sync.WaitGroup
	ending.Go(func() { _ = w.Handler.EndLapsed(t.Context()) })
	t.Cleanup(ending.Wait)
	return keyWorld{w, t}
}

func as(key, secret string) []string { return []string{"Authorization", apitest.Basic(key, secret)} }

// key makes a request that must succeed, and returns the key in its answer.
func (w keyWorld) key(method, path, body string, caller []string) api.Key {
	w.t.Helper()
	a := w.Do(method, path, body, caller...)
	if a.Status >= 300 {
		w.t.Fatalf("%s %s: got %d %s", method, path, a.Status, a.Body)
	}
	return apitest.DecodeAs[api.Key](w.t, a)
}

func (w keyWorld) link(caller []string) string {
	path := apitest.DecodeAs[api.DashboardLink](w.t, w.Do("POST", "/v2/dashboard/links", "", caller...)).Path
	u, _ := url.Parse(path)
	return u.RawQuery
}

func TestWhatAnOldSecretMakesEndsWithIt(t *testing.T) {
	w, old := newKeyWorld(t, 0), as("ann", "secret")
	_, before := w.Create("ann", `{}`)
	second := as("ann", w.key("POST", "/v2/keys/crawler/rotate", `{"overlap":"1h"}`, old).Secret)

	// A thief with the old secret tries to outlast the overlap.
	w.Want(403, "only the present one", "POST", "/v2/keys/ann/rotate", "", old...)
	_, during := w.Create("ann", `{}`)
	bySecret, byLink, byNew := w.Browser(), w.Browser(), w.Browser()
	bySecret.Do("POST", "/ui/sign-in", "key=ann&secret=secret")
	byLink.Do("POST", "/ui/sign-in", w.link(old))
	byNew.Do("POST", "/ui/sign-in", w.link(second))
	unusedLink := w.link(old)
	check := func(status, pageStatus int) {
		t.Helper()
		w.Want(status, "", "GET", "/v2/tasks", "", old...)
		w.Want(status, "", "GET", "/files?path=/a", "", before...)
		w.Want(status, "", "GET", "/files?path=/a", "", during...)
		w.Shows(bySecret.Get("/ui/tasks"), pageStatus)
		w.Shows(byLink.Get("/ui/tasks"), pageStatus)
		w.Shows(byNew.Get("/ui/tasks"), http.StatusOK)
	}
	check(http.StatusOK, http.StatusOK)
	w.key("POST", "/v2/keys/ann/rotate", `{"overlap":"1h"}`, second) // ends the first secret
	check(http.StatusUnauthorized, http.StatusSeeOther)
	w.Shows(w.Browser().Do("POST", "/ui/sign-in", unusedLink), http.StatusUnauthorized)
}

func TestAKeyRotatesOnlyItselfAndGainsNoTime(t *testing.T) {
	w, boss := newKeyWorld(t, 0), as("boss", "secret")
	expires := w.key("PATCH", "/v2/keys/ann", `{"expires_in":"1h"}`, boss).ExpiresAt
	for _, path := range []string{"/v2/keys/ann/rotate", "/v2/keys/crawler/rotate", "/v2/keys/nobody/rotate"} {
		w.Want(403, "another key than itself", "POST", path, "", as("bob", "secret")...)
	}
	// Each rotation cancels its own request, which must not lose the answer.
	for secret, i := "secret", 0; i < 6; i++ {
		k := w.key("POST", "/v2/keys/ann/rotate", "", as("ann", secret))
		w.Want(401, "replaced", "GET", "/v2/tasks", "", as("ann", secret)...)
		if secret = k.Secret; !k.ExpiresAt.Equal(expires) || !k.OverlapUntil.IsZero() {
			t.Fatalf("got %+v, want the expiry %s and no overlap", k, expires)
		}
	}
	w.Want(400, "between", "POST", "/v2/keys/bob/rotate", `{"overlap":"31d"}`, boss...)
	w.key("DELETE", "/v2/keys/bob", "", boss)
	w.Want(409, "revoked", "POST", "/v2/keys/bob/rotate", "", boss...)
	w.Want(409, "revoked", "PATCH", "/v2/keys/bob", `{"expires_in":"1h"}`, boss...)
}

func TestAnAdminsRotationIsAudited(t *testing.T) {
	w := newKeyWorld(t, 0)
	w.key("POST", "/v2/keys/ann/rotate", "", as("boss", "secret"))
	if r := w.Audit.All(t, 1)[0]; r["who"] != "boss" || r["key"] != "ann" || r["own_key"] != false {
		t.Errorf("got %v", r)
	}
}

func TestAnExpiryEndsRequestsAndAnExtensionLosesNothing(t *testing.T) {
	w, ann := newKeyWorld(t, 0), as("ann", "secret")
	box, enter := w.Create("ann", `{}`)
	soon := access.Key{ID: "ann", Expiry: access.Expiry{ExpiresAt: time.Now().Add(200 * time.Millisecond)}}
	w.Apply(state.UpdateKey{Key: soon, Fields: []string{access.FieldExpiry}})
	w.Want(401, "expired", "GET", "/v2/tasks/"+string(box.ID)+"?wait=1m", "", ann...)
	w.Want(401, "ecsctl keys update ann --expires", "GET", "/v2/tasks", "", ann...)
	w.Want(401, "has expired", "GET", "/files?path=/a", "", enter...)
	w.Shows(w.Browser().Do("POST", "/ui/sign-in", "key=ann&secret=secret"), 401, "key expired on")
	w.Apply(state.ExpireKeys{})

	if k := w.key("PATCH", "/v2/keys/ann", `{"expires_in":null}`, as("boss", "secret")); k.Expired || !k.ExpiresAt.IsZero() {
		t.Errorf("got %+v", k)
	}
	w.Want(200, string(box.ID), "GET", "/v2/tasks", "", ann...)
	w.Want(200, "", "GET", "/files?path=/a", "", enter...)
}

func TestTheLongestLifeIsTheDefaultAndTheLimit(t *testing.T) {
	w, boss := newKeyWorld(t, 48*time.Hour), as("boss", "secret")
	if k := w.key("POST", "/v2/keys", `{"role":"run"}`, boss); time.Until(k.ExpiresAt).Round(time.Hour) != 48*time.Hour {
		t.Errorf("got the expiry %s", k.ExpiresAt)
	}
	w.Want(400, "max_key_life", "POST", "/v2/keys", `{"role":"run","expires_in":"3d"}`, boss...)
	w.Want(400, "max_key_life", "PATCH", "/v2/keys/ann", `{"expires_in":"3d"}`, boss...)
	w.Want(400, "max_key_life", "PATCH", "/v2/keys/ann", `{"expires_in":null}`, boss...)
	if k := w.key("PATCH", "/v2/keys/ann", `{"rate":1}`, boss); !k.ExpiresAt.IsZero() {
		t.Errorf("another change has set the expiry %s", k.ExpiresAt)
	}
}

func TestAnExpiredAdminDoesNotCountAsTheLastOne(t *testing.T) {
	w, boss := newKeyWorld(t, 0), as("boss", "secret")
	w.Apply(state.PutKey{Key: access.Key{ID: "past", Role: access.Admin, Hash: "h", Expiry: access.Expiry{ExpiresAt: time.Now()}}})
	w.Want(409, "only admin key", "DELETE", "/v2/keys/boss", "", boss...)
	w.key("DELETE", "/v2/keys/past", "", boss)
}

func TestTheAuditLogShowsWhoUsesAnOldSecretOrAnExpiredKey(t *testing.T) {
	w := newKeyWorld(t, 0)
	w.Apply(state.RotateKey{ID: "ann", Hash: "second", Overlap: time.Hour})
	w.Want(200, "", "PUT", "/v2/secrets/A", `{"value":"x"}`, as("ann", "secret")...)
	if r := w.Audit.All(t, 1)[0]; r["who"] != "ann" || r["old_secret"] != true {
		t.Errorf("got %v", r)
	}
	expired := access.Key{ID: "bob", Expiry: access.Expiry{ExpiresAt: time.Now()}}
	w.Apply(state.UpdateKey{Key: expired, Fields: []string{access.FieldExpiry}})
	w.Want(401, "expired", "GET", "/v2/tasks", "", as("bob", "secret")...)
	if r := w.Audit.All(t, 2)[1]; r["expired_key"] != "bob" {
		t.Errorf("got %v", r)
	}
}
