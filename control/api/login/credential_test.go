package login_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
	"ecs/test/fake/issuer"
)

func TestAScheduleOutlastsAnExpiredCredential(t *testing.T) {
	w := newWorld(t)
	w.schedule("nightly", w.logIn(ann))
	w.shift.Store(int64(-2 * time.Hour))
	w.allow("staff", w.issuer.Rule(ofDomain+`,"life":"90m"`)) // a new life alone revokes nothing
	expired := w.logIn(ann)
	w.shift.Store(0)
	w.Want(401, "log in again with `ecsctl login`", "GET", "/v2/tasks", "", as(expired)...)
	run := w.Batch(w.Do("POST", "/v2/schedules/nightly/start", "", as(w.logIn(bob))...))
	if why := w.whyStopped("nightly"); why != "" || run.SubmittedBy != expired.Key {
		t.Errorf("got %q and a run of %s, want a run of %s", why, run.SubmittedBy, expired.Key)
	}
}

func TestACredentialCannotBeProlongedOrMoved(t *testing.T) {
	w := newWorld(t)
	c := w.logIn(ann)
	if own := succeeds[api.Key](w, "GET", "/v2/keys/"+ann, "", as(c)...); !own.ExpiresAt.Equal(c.ExpiresAt) {
		t.Errorf("got %+v, want the expiry %s", own, c.ExpiresAt)
	}
	for _, name := range []string{c.Key, ann} {
		w.Want(403, "cannot be rotated", "POST", "/v2/keys/"+name+"/rotate", "", as(c)...)
	}
	w.Want(403, "cannot be rotated", "POST", "/v2/keys/"+w.staff.Key+"/rotate", "", boss...)
	w.Want(403, "", "POST", "/v2/keys", `{"role":"run"}`, as(c)...)
	_, mac, _ := strings.Cut(c.Secret, ".")
	for _, forged := range []api.Credential{
		{Key: c.Key, Secret: strconv.FormatInt(c.ExpiresAt.Unix()+1, 36) + "." + mac},
		{Key: access.PersonKey(w.staff.Key, bob), Secret: c.Secret},
		{Key: strings.Replace(c.Key, "@", "%40", 1), Secret: c.Secret}, // another spelling would have its own limits
		{Key: w.staff.Key, Secret: c.Secret},
		{Key: w.staff.Key, Secret: "none"},
	} {
		w.Want(401, "secret is wrong", "GET", "/v2/tasks", "", as(forged)...)
	}

	byLink, bySecret := w.browser(c), w.Browser()
	bySecret.Do("POST", "/ui/sign-in", "key="+c.Key+"&secret="+c.Secret)
	w.Shows(bySecret.Get("/ui/tasks"), http.StatusOK)
	w.shift.Store(int64(time.Hour))
	w.Shows(byLink.Get("/ui/tasks"), http.StatusSeeOther)
	w.Shows(bySecret.Get("/ui/tasks"), http.StatusSeeOther)
}

func TestRemovingAccessEndsEverythingAtOnce(t *testing.T) {
	for name, remove := range map[string]func(*world){
		"block":  func(w *world) { w.block("ANN@example.com") },
		"revoke": func(w *world) { w.Want(200, "nightly", "DELETE", "/v2/keys/"+w.staff.Key, "", boss...) },
		"change": func(w *world) { w.allow("staff?replace=true", w.issuer.Rule(`"claims":{"email":"`+bob+`"}`)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			c, mate := w.logIn(ann), w.logIn(bob)
			w.schedule("nightly", c)
			w.schedule("weekly", mate)
			browser := w.browser(c)
			var box struct{ SandboxID, EnvdAccessToken string }
			if err := json.Unmarshal(w.Want(201, "", "POST", "/v2/sandboxes", "{}", asE2B(c)...), &box); err != nil {
				t.Fatal(err)
			}
			inBox := []string{"E2b-Sandbox-Id", box.SandboxID, "X-Access-Token", box.EnvdAccessToken}
			w.Want(200, "", "GET", "/files?path=/a", "", inBox...)
			ended := w.openRequest("/v2/tasks/"+box.SandboxID+"/events", c)

			remove(w)
			select {
			case <-ended:
			case <-time.After(10 * time.Second):
				t.Error("the open request continues")
			}
			w.Want(401, "", "GET", "/v2/tasks", "", as(c)...)
			w.Want(401, "", "GET", "/files?path=/a", "", inBox...)
			w.Shows(browser.Get("/ui/tasks"), http.StatusSeeOther)
			w.refuses(w.issuer.TokenOf(ann), "")
			if why := w.whyStopped("nightly"); !strings.Contains(why, "was revoked") {
				t.Errorf("got %q, want a stopped schedule", why)
			}
			if why := w.whyStopped("weekly"); (why == "") != (name == "block") {
				t.Errorf("got %q for the schedule of a team-mate", why)
			}
			all := succeeds[api.Access](w, "GET", "/v2/access", "", boss...)
			if p := all.People[0]; p.Person != ann || !p.Revoked || p.Tasks != 1 || len(p.Schedules) != 1 {
				t.Errorf("got %+v", all)
			}
		})
	}
}

func TestLiftingABlockRevivesSchedulesButNoCredential(t *testing.T) {
	w := newWorld(t)
	old := w.logIn(ann)
	w.schedule("nightly", old)
	w.Want(403, "ecsctl access block", "DELETE", "/v2/keys/"+old.Key, "", boss...)
	w.Want(400, "is a key", "POST", "/v2/access/blocks", `{"person":"`+old.Key+`"}`, boss...)
	w.Want(404, "nobody", "DELETE", "/v2/access/blocks?person="+ann, "", boss...)
	w.block(ann)
	w.Want(204, "", "DELETE", "/v2/access/blocks?person="+ann, "", boss...)
	w.Want(401, "", "GET", "/v2/tasks", "", as(old)...)
	w.Want(200, "", "GET", "/v2/tasks", "", as(w.logIn(ann))...)
	if why := w.whyStopped("nightly"); why != "" {
		t.Errorf("got %q", why)
	}
}

func TestStoppingEndsOnlyTheWorkOfThoseWhoAreRemoved(t *testing.T) {
	w := newWorld(t)
	for _, person := range []string{ann, bob} {
		succeeds[api.Task](w, "POST", "/v2/tasks", apitest.Hello, as(w.logIn(person))...)
	}
	stopped := func() (people []string) {
		for _, id := range []string{"t1", "t2"} {
			task := succeeds[api.Task](w, "GET", "/v2/tasks/"+id, "", boss...)
			if w.isStopped(task.ID) {
				people = append(people, task.KeyName)
			}
		}
		return people
	}
	w.Want(200, "", "POST", "/v2/access/blocks", `{"person":"`+ann+`","stop":true}`, boss...)
	if got := stopped(); len(got) != 1 || got[0] != ann {
		t.Errorf("got %q after the block", got)
	}
	w.Want(200, "", "DELETE", "/v2/keys/"+w.staff.Key+"?stop=true", "", boss...)
	if got := stopped(); len(got) != 2 {
		t.Errorf("got %q after the revocation", got)
	}
}

func TestLimitsAndQuotasOutlastLoginsRulesAndKeys(t *testing.T) {
	w := newWorld(t)
	// The team has no ordinary key, and then only a revoked one.
	w.Want(200, "", "PATCH", "/v2/keys/"+w.staff.Key, `{"max_run":"1m","rate":3}`, boss...)
	key := succeeds[api.Key](w, "POST", "/v2/keys", `{"role":"run","team":"research"}`, boss...)
	w.Want(200, "", "DELETE", "/v2/keys/"+key.ID, "", boss...)
	if changed := w.allow("staff", w.issuer.Rule(ofDomain+`,"claims":{"hd":"a"}`)); changed.Replaced != w.staff.Key {
		t.Errorf("got %+v", changed)
	}
	hd := issuer.Claims{"hd": "a"}
	w.Want(403, "at most 1m", "POST", "/v2/tasks", apitest.BodyV2(`"timeouts":{"run":"1h"}`), as(w.logIn(bob, hd))...)
	for i := 0; w.Do("GET", "/v2/tasks", "", as(w.logIn(ann, hd))...).Status != http.StatusTooManyRequests; i++ {
		if w.shift.Add(int64(time.Second)); i == 100 { // the shift makes each secret differ
			t.Fatal("each login has got a fresh rate limit")
		}
	}
	w.Want(200, "", "GET", "/v2/tasks", "", as(w.logIn("cy@example.com", hd))...)
}

func TestAnAdminRuleDoesNotReplaceTheLastAdminKey(t *testing.T) {
	w := newWorld(t)
	w.allow("staff", strings.Replace(w.issuer.Rule(ofDomain), `"run"`, `"admin"`, 1))
	admin := as(w.logIn(ann))
	w.Want(409, "only admin key", "DELETE", "/v2/keys/boss", "", admin...)
	w.Want(200, "", "POST", "/v2/access/blocks", `{"person":"`+ann+`"}`, admin...)
}

func TestARestoreKeepsRemovalsAndACopyHasItsOwnCredentials(t *testing.T) {
	w := newWorld(t)
	gone := w.allow("guests", w.issuer.Rule(`"domain":"example.org"`))
	blocked, guest, kept := w.logIn(ann), w.logIn("gus@example.org"), w.logIn(bob)
	var backup bytes.Buffer
	if err := w.Snapshot().Write(&backup); err != nil {
		t.Fatal(err)
	}
	w.block(ann)
	w.Want(200, "", "DELETE", "/v2/keys/"+gone.Key, "", boss...)
	later := w.Snapshot()
	restore := func() {
		if err := w.Store.Restore(bytes.NewReader(backup.Bytes())); err != nil {
			t.Fatal(err)
		}
	}

	restore()
	w.Want(200, "", "GET", "/v2/tasks", "", as(blocked)...)
	if notes := w.Store.KeepRevocations(later, time.Now()); len(notes) != 2 {
		t.Errorf("got %q", notes)
	}
	w.Want(401, "", "GET", "/v2/tasks", "", as(blocked)...)
	w.Want(401, "", "GET", "/v2/tasks", "", as(guest)...)
	w.Want(200, "", "GET", "/v2/tasks", "", as(kept)...)
	w.refuses(w.issuer.TokenOf(ann), "blocked")

	w.Store.Copied("copy", time.Now())
	w.Want(401, "", "GET", "/v2/tasks", "", as(kept)...)
	ofCopy := w.logIn(bob)
	w.Want(200, "", "GET", "/v2/tasks", "", as(ofCopy)...)
	restore()
	w.Want(401, "", "GET", "/v2/tasks", "", as(ofCopy)...)
}

func TestOneRuleCannotUseUpTheLinksToTheDashboard(t *testing.T) {
	w := newWorld(t)
	link := func(i int, key string) error {
		token := access.Token{Hash: [32]byte{1, byte(i), byte(i >> 8)}, Role: state.RoleLink, CreatedBy: key}
		return w.Apply(state.PutToken{Token: token, TTL: time.Minute}).Err
	}
	for i := range 501 {
		if err := link(i, access.PersonKey(w.staff.Key, strconv.Itoa(i))); (err != nil) != (i == 500) {
			t.Fatalf("link %d: got %v", i, err)
		}
	}
	if err := link(501, "boss"); err != nil {
		t.Error(err)
	}
}

func TestRulesAndBlocksWaitForTheUpgrade(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BeforeUpgrade)
	rule := `{"issuer":"https://id.test","audience":"a","domain":"a.test","team":"a","role":"run"}`
	w.Problem(w.Do("PUT", "/v2/access/rules/a", rule), http.StatusConflict, api.CodeUpgrade)
	w.Problem(w.Do("POST", "/v2/access/blocks", `{"person":"a"}`), http.StatusConflict, api.CodeUpgrade)
}

func TestBlockingAnAddressStopsAPersonWhomAGroupAdmits(t *testing.T) {
	w := newWorld(t)
	w.allow("group", w.issuer.Rule(`"claims":{"groups":"ml"}`))
	const cat = "cat@partner.example"
	c := w.logIn(cat, issuer.Claims{"groups": []string{"ml"}})
	w.schedule("nightly", c)
	w.block(cat)
	if w.whyStopped("nightly") == "" {
		t.Error("the schedule goes on")
	}
	w.Want(401, "", "GET", "/v2/tasks", "", as(c)...)
}

func TestAClaimThatUsersChooseCannotNameThem(t *testing.T) {
	w := newWorld(t)
	rule := w.issuer.Rule(ofDomain + `,"person_claim":"name"`)
	if a := w.Do("PUT", "/v2/access/rules/named", rule, boss...); a.Status < 400 {
		t.Errorf("got %d, but namesakes would share a key, and a new name would escape a block", a.Status)
	}
}

func TestAChangeThatStopsSchedulesNeedsConfirmation(t *testing.T) {
	w := newWorld(t)
	w.allow("group", w.issuer.Rule(`"claims":{"groups":"ml"}`))
	w.schedule("nightly", w.logIn("cat@partner.example", issuer.Claims{"groups": "ml"}))
	w.allow("group", w.issuer.Rule(`"claims":{"groups":"ml"},"life":"2h"`))
	typo := w.issuer.Rule(`"claims":{"groups":"lm"}`)
	w.Want(400, "--replace", "PUT", "/v2/access/rules/group", typo, boss...)
	if why := w.whyStopped("nightly"); why != "" {
		t.Errorf("the schedule has stopped: %s", why)
	}
	w.Want(200, "replaced", "PUT", "/v2/access/rules/group?replace=true", typo, boss...)
}
