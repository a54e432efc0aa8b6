package login_test

import (
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/cluster/settings"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
	"ecs/test/fake/issuer"
)

const (
	ann = "ann@example.com"
	bob = "bob@example.com"

	ofDomain = `"domain":"example.com"`
)

var boss = []string{"Authorization", apitest.Basic("boss", "secret")}

// world is the API with an admin key boss, an issuer, and a rule staff for the domain example.com.
type world struct {
	*apitest.E2BWorld
	issuer *issuer.Issuer
	staff  api.AccessRule
	own    atomic.Value // the cluster's own issuer
	// shift moves the clock of the handlers. The clock by which secrets are checked does not move.
	shift atomic.Int64
}

func newWorld(t *testing.T, changes ...func(*apitest.Config)) *world {
	w := &world{issuer: issuer.Start(t)}
	w.own.Store("https://ecs.example.com")
	w.E2BWorld = apitest.NewE2BWorldWith(t, func(c *apitest.Config) {
		apitest.ReallySealed(c)
		c.Policy = func() *settings.Policy { return &settings.Policy{E2B: settings.DefaultE2B()} }
		c.OwnIssuer = func() string { return w.own.Load().(string) }
		c.Now = func() time.Time { return time.Now().Add(time.Duration(w.shift.Load())) }
		for _, change := range changes {
			change(c)
		}
	}, access.Key{ID: "boss", Role: access.Admin})
	w.Apply(state.Found{Cluster: "original"})
	var ending sync.WaitGroup
	ending.Go(func() { _ = w.Handler.EndLapsed(t.Context()) })
	t.Cleanup(ending.Wait)
	w.staff = w.allow("staff", w.issuer.Rule(ofDomain))
	return w
}

// succeeds makes a request that must get the status 200, and decodes the answer.
func succeeds[T any](w *world, method, path, body string, header ...string) T {
	w.T.Helper()
	a := w.Do(method, path, body, header...)
	if a.Status >= 300 {
		w.T.Fatalf("%s %s: got %d %s", method, path, a.Status, a.Body)
	}
	return apitest.DecodeAs[T](w.T, a)
}

func (w *world) allow(name, terms string) api.AccessRule {
	w.T.Helper()
	return succeeds[api.AccessRule](w, "PUT", "/v2/access/rules/"+name, terms, boss...)
}

func (w *world) block(person string) {
	w.T.Helper()
	w.Want(200, "", "POST", "/v2/access/blocks", `{"person":"`+person+`"}`, boss...)
}

func loginBody(token, rule string) string {
	body, _ := json.Marshal(api.CredentialRequest{Token: token, Rule: rule})
	return string(body)
}

func (w *world) logIn(address string, changes ...issuer.Claims) api.Credential {
	w.T.Helper()
	return succeeds[api.Credential](w, "POST", "/v2/login", loginBody(w.issuer.TokenOf(address, changes...), ""))
}

func (w *world) refuses(token, because string) {
	w.T.Helper()
	w.Want(403, because, "POST", "/v2/login", loginBody(token, ""))
}

func as(c api.Credential) []string { return []string{"Authorization", apitest.Basic(c.Key, c.Secret)} }

func asE2B(c api.Credential) []string {
	return []string{"X-API-KEY", "e2b_" + hex.EncodeToString([]byte(c.Key+":"+c.Secret))}
}

// browser signs in to the dashboard as `ecsctl dashboard` does.
func (w *world) browser(c api.Credential) *apitest.Browser {
	w.T.Helper()
	link, _ := url.Parse(succeeds[api.DashboardLink](w, "POST", "/v2/dashboard/links", "", as(c)...).Path)
	b := w.Browser()
	b.Do("POST", "/ui/sign-in", link.RawQuery)
	w.Shows(b.Get("/ui/tasks"), 200)
	return b
}

func (w *world) schedule(name string, c api.Credential) {
	w.T.Helper()
	const body = `{"cron":"0 3 * * *","overlap":true,"task":{"image":"busybox:1"}}`
	succeeds[api.Schedule](w, "PUT", "/v2/schedules/"+name, body, as(c)...)
}

// whyStopped returns why a schedule of the team starts no runs.
func (w *world) whyStopped(name string) string {
	w.T.Helper()
	return succeeds[api.Schedule](w, "GET", "/v2/schedules/"+name+"?owner=team:research", "", boss...).StoppedBecause
}

// openRequest begins a request for a stream, and returns a channel that closes when the stream ends.
func (w *world) openRequest(path string, c api.Credential) <-chan struct{} {
	w.T.Helper()
	request, _ := http.NewRequestWithContext(w.T.Context(), "GET", w.URL+path, nil)
	request.SetBasicAuth(c.Key, c.Secret)
	response, err := http.DefaultClient.Do(request)
	if err != nil || response.StatusCode != http.StatusOK {
		w.T.Fatalf("got %v, %v", response, err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer response.Body.Close()
		_, _ = io.Copy(io.Discard, response.Body)
	}()
	w.T.Cleanup(func() { <-ended })
	return ended
}

func (w *world) isStopped(id string) bool {
	return w.Snapshot().Task(task.ID(id)).StopAs != ""
}
