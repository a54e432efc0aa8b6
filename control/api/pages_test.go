package api

import (
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"ecs/control/api/limit"
	"ecs/control/auth"
	"ecs/control/dashboard"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

// withPages serves the dashboard as package control does.
func withPages(cfg *Config) {
	pages, err := dashboard.New(PagesPath, cfg.Log)
	if err != nil {
		panic(err)
	}
	cfg.Pages = func(w http.ResponseWriter, r *http.Request, v *Visit) { pages.Serve(w, r, v) }
}

// browser is a browser with cookies that does not follow redirects.
type browser struct {
	w      *world
	client *http.Client
}

func (w *world) browser() *browser {
	w.t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		w.t.Fatal(err)
	}
	return &browser{w, &http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

func (b *browser) do(method, path, form string, header ...string) answer {
	b.w.t.Helper()
	req, err := http.NewRequest(method, b.w.url+path, strings.NewReader(form))
	if err != nil {
		b.w.t.Fatal(err)
	}
	req.Header.Set("Accept", "text/html")
	if form != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := b.client.Do(req)
	if err != nil {
		b.w.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		b.w.t.Fatalf("%s %s: %v", method, path, err)
	}
	return answer{resp.StatusCode, resp.Header, body}
}

func (b *browser) get(path string) answer { return b.do(http.MethodGet, path, "") }

func (b *browser) signIn(key string) answer {
	b.w.t.Helper()
	return b.do(http.MethodPost, "/ui/sign-in", url.Values{"key": {key}, "secret": {key[:1] + "-secret"}}.Encode())
}

func (w *world) signedIn(key string) *browser {
	w.t.Helper()
	b := w.browser()
	if a := b.signIn(key); a.status != http.StatusSeeOther {
		w.t.Fatalf("sign in as %s: got %d %s", key, a.status, a.body)
	}
	return b
}

// shows checks that an answer is a page with the status and all of the texts.
func (w *world) shows(a answer, status int, texts ...string) {
	w.t.Helper()
	if a.status != status || !strings.HasPrefix(a.header.Get("Content-Type"), "text/html") {
		w.t.Errorf("got %d %s, want a page with %d", a.status, a.header.Get("Content-Type"), status)
	}
	for _, text := range texts {
		if !strings.Contains(string(a.body), text) {
			_, main, _ := strings.Cut(string(a.body), "<main")
			w.t.Errorf("the page lacks %q:\n%s", text, main)
		}
	}
}

func TestBrowsersAreSentToTheDashboard(t *testing.T) {
	w := newWorld(t, withPages)
	b := w.browser()
	for _, c := range [][2]string{{"/", "/ui/"}, {"/ui/", "/ui/sign-in"}, {"/ui/tasks?state=running", "/ui/sign-in?next=%2Fui%2Ftasks%3Fstate%3Drunning"}} {
		if a := b.get(c[0]); a.status != http.StatusSeeOther || a.header.Get("Location") != c[1] {
			t.Errorf("%s: got %d to %s, want %s", c[0], a.status, a.header.Get("Location"), c[1])
		}
	}
	if index := decodeAs[api.Index](t, w.do(http.MethodGet, "/", "", "Authorization", "")); index.Dashboard != "/ui/" {
		t.Errorf("got %+v for a client that is not a browser", index)
	}
	w.shows(b.get("/ui/sign-in"), http.StatusOK, `type="password"`, `name="next" value="/ui/"`)
	if a := b.do(http.MethodGet, "/ui/tasks", "", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate"); a.status != http.StatusOK || !strings.Contains(string(a.body), `http-equiv="refresh"`) {
		t.Errorf("by a link on another site: got %d %s", a.status, a.body)
	}
}

func TestSessionBeginsAndEnds(t *testing.T) {
	w := newWorld(t, withPages)
	b := w.browser()
	a := b.do(http.MethodPost, "/ui/sign-in", url.Values{"key": {" olga"}, "secret": {"o-secret\n"}, "next": {"/ui/logs?cid=c"}}.Encode())
	cookie := a.header.Get("Set-Cookie")
	if a.status != http.StatusSeeOther || a.header.Get("Location") != "/ui/logs?cid=c" {
		t.Errorf("got %d to %q", a.status, a.header.Get("Location"))
	}
	for _, want := range []string{"ecs_session=", "HttpOnly", "SameSite=Strict", "Path=/ui/;", "Max-Age=43200"} {
		if !strings.Contains(cookie, want) {
			t.Errorf("cookie %q lacks %s", cookie, want)
		}
	}
	if strings.Contains(cookie, "o-secret") || strings.Contains(cookie, "Secure") {
		t.Errorf("got cookie %q without TLS", cookie)
	}
	page := b.get("/ui/cluster")
	w.shows(page, http.StatusOK, "olga", "(operate)", "Sign out")
	for name, want := range map[string]string{"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "Referrer-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin"} {
		if got := page.header.Get(name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	csp := page.header.Get("Content-Security-Policy")
	if !strings.HasPrefix(csp, "default-src 'none'; script-src 'self'; style-src 'self';") || strings.Contains(csp, "unsafe") || !strings.Contains(csp, "require-trusted-types-for 'script'") {
		t.Errorf("got policy %q", csp)
	}
	if a := b.get("/ui/sign-in"); a.status != http.StatusSeeOther {
		t.Errorf("sign-in page when already signed in: got %d", a.status)
	}
	if a := b.do(http.MethodPost, "/ui/sign-out", "x="); a.status != http.StatusSeeOther || !strings.Contains(a.header.Get("Set-Cookie"), "Max-Age=0") {
		t.Errorf("sign out: got %d, %s", a.status, a.header.Get("Set-Cookie"))
	}
	if a := b.get("/ui/cluster"); a.status != http.StatusSeeOther {
		t.Errorf("after signing out: got %d", a.status)
	}
	// The cookie is only valid for pages, so that other sites can't use it for API
	// requests.
	for _, path := range []string{"/v2/tasks", "/v2/keys", "/metrics"} {
		if a := w.signedIn(root).get(path); a.status != http.StatusUnauthorized {
			t.Errorf("%s with a cookie: got %d", path, a.status)
		}
	}
}

func TestSignInPageReportsWrongSecrets(t *testing.T) {
	w := newWorld(t, withPages)
	b := w.browser()
	for _, form := range []string{"key=olga&secret=wrong", "key=nobody&secret=o-secret", "key=&secret="} {
		a := b.do(http.MethodPost, "/ui/sign-in", form)
		w.shows(a, http.StatusUnauthorized, "do not belong together", `role="alert"`)
		if a.header.Get("WWW-Authenticate") != "" || a.header.Get("Set-Cookie") != "" {
			t.Errorf("%s: got headers %v", form, a.header)
		}
	}
	if a := b.do(http.MethodPost, "/ui/sign-in", "key="+strings.Repeat("x", 300<<10)); a.status != http.StatusBadRequest {
		t.Errorf("a large form: got %d", a.status)
	}
}

func TestFormsOfOtherSitesAreRefused(t *testing.T) {
	w := newWorld(t, withPages)
	form := url.Values{"key": {olga}, "secret": {"o-secret"}}.Encode()
	for _, header := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "https://evil.example"}, {"Origin", "null"}} {
		if a := w.browser().do(http.MethodPost, "/ui/sign-in", form, header...); a.status != http.StatusForbidden || a.header.Get("Set-Cookie") != "" {
			t.Errorf("sign in with %v: got %d", header, a.status)
		}
		b := w.signedIn(olga)
		if a := b.do(http.MethodPost, "/ui/sign-out", "x=", header...); a.status != http.StatusForbidden {
			t.Errorf("sign out with %v: got %d", header, a.status)
		}
	}
	if a := w.browser().do(http.MethodPost, "/ui/sign-in", form, "Sec-Fetch-Site", "same-origin", "Origin", w.url); a.status != http.StatusSeeOther {
		t.Errorf("from the dashboard itself: got %d", a.status)
	}
}

func TestForgedSessionsAreRefused(t *testing.T) {
	now := time.Now()
	w := newWorld(t, withPages, func(c *Config) { c.Now = func() time.Time { return now } })
	rec := httptest.NewRecorder()
	if err := w.handler.root.gate.sessions.begin(rec, newRequest(), olga); err != nil {
		t.Fatal(err)
	}
	token := rec.Result().Cookies()[0].Value
	as := func(token string) bool {
		r := newRequest()
		r.AddCookie(&http.Cookie{Name: cookieBare, Value: token})
		_, ok := w.handler.root.gate.sessions.visitor(r)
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
	now = now.Add(sessionLifetime - time.Second)
	if !as(token) {
		t.Error("the session ended too early")
	}
	now = now.Add(time.Second)
	if as(token) {
		t.Error("the session did not end")
	}
}

func TestSessionEndsWithItsKey(t *testing.T) {
	w := newWorld(t, withPages, withKeyring(""))
	w.apply(state.PutKey{Key: access.Key{ID: "k1", Role: access.Run, Hash: auth.HashSecret("secret")}})
	b := w.browser()
	if a := b.do(http.MethodPost, "/ui/sign-in", "key=k1&secret=secret"); a.status != http.StatusSeeOther {
		t.Fatalf("sign in: got %d %s", a.status, a.body)
	}
	w.shows(b.get("/ui/tasks"), http.StatusOK, "(run)")
	w.apply(state.RevokeKey{ID: "k1", By: "root"})
	if a := b.get("/ui/tasks"); a.status != http.StatusSeeOther {
		t.Errorf("revoked: got %d", a.status)
	}
	w.shows(b.get("/ui/sign-in"), http.StatusOK, "The session has ended")
}

func TestGuessingIsSlowedOnTheSignInPageToo(t *testing.T) {
	w := newWorld(t, withPages, func(c *Config) { c.Auth = auth.NewKeyring(nil, "", nil) })
	b := w.browser()
	var a answer
	for i := range 10 * auth.Guesses().Burst { // some guesses are allowed again in the meantime
		if a = b.signIn(bob); a.status == http.StatusTooManyRequests && i >= auth.Guesses().Burst {
			break
		}
		w.shows(a, http.StatusUnauthorized, "do not belong together")
	}
	w.shows(a, http.StatusTooManyRequests, "Too many requests with a wrong key or secret", "Try again in")
	if a.header.Get("Retry-After") == "" {
		t.Error("got no Retry-After")
	}
}

func TestPageShowsWhatTheKeyMaySee(t *testing.T) {
	w := newWorld(t, withPages)
	own := w.ran("hello <script>alert(1)</script> \x1b[31mred\x1b[0m")
	a, b, o := w.signedIn(alice), w.signedIn(bob), w.signedIn(olga)
	w.shows(a.get("/ui/tasks/"+own), http.StatusOK, `hello &lt;script&gt;alert(1)&lt;/script&gt; <span class="red">red</span>`, "Time breakdown", "the program itself", "/ui/logs?cid=")
	w.shows(o.get("/ui/tasks/"+own), http.StatusOK, own)
	w.shows(b.get("/ui/tasks/"+own), http.StatusNotFound, "There is no such task", "belong to another key than bob")
	w.shows(b.get("/ui/tasks/"+own+"/output?stream=stdout"), http.StatusNotFound, "There is no such task")
	w.shows(b.get("/ui/tasks/"+own+"/file?number=0"), http.StatusNotFound, "There is no such task")
	w.shows(a.get("/ui/tasks"), http.StatusOK, own)
	w.shows(b.get("/ui/tasks"), http.StatusOK, "There are no tasks here")
	w.shows(b.get("/ui/tasks?owner=alice"), http.StatusForbidden, "Listing the tasks of other keys needs the role operate", "Sign out, and in again")
	w.shows(o.get("/ui/tasks?owner=alice&state=finished"), http.StatusOK, own)
	w.shows(o.get("/ui/tasks?state=running"), http.StatusOK, "No task matches")
	w.shows(o.get("/ui/tasks?label=%3Dx"), http.StatusBadRequest, "must be key=value", "correct the filter")
	w.shows(b.get("/ui/cluster"), http.StatusForbidden, "The key has the role run; this request needs the role operate")
	w.shows(o.get("/ui/cluster"), http.StatusOK, "Term", "leader")
	w.shows(o.get("/ui/"), http.StatusOK, "agent-1", "Zone a", "0 of 64 cores", "dead-2 is unreachable")
	w.shows(b.get("/ui/"), http.StatusOK, "Your tasks", "Everything is all right")
	w.shows(o.get("/ui/nope"), http.StatusNotFound, "no such page")
	w.shows(o.do(http.MethodPost, "/ui/tasks", "x="), http.StatusNotFound, "no such page")
	if strings.Contains(string(b.get("/ui/tasks").body), "/ui/cluster") {
		t.Error("the page links to the cluster, which this key may not see")
	}
	d := a.get("/ui/tasks/" + own + "/output?stream=stdout")
	if d.status != http.StatusOK || !strings.HasPrefix(string(d.body), "hello <script>") || d.header.Get("Content-Type") != "application/octet-stream" ||
		!strings.HasPrefix(d.header.Get("Content-Disposition"), "attachment") || !strings.HasPrefix(d.header.Get("Content-Security-Policy"), "sandbox") {
		t.Errorf("download: got %d %v %s", d.status, d.header, d.body)
	}
}

func TestLogsPageShowsWhatTheAPIFinds(t *testing.T) {
	w := newWorld(t, withPages)
	w.logs = LogsFound{Asked: 2, Lines: [][]byte{[]byte(`{"time":"2026-11-27T09:00:00.123456Z","level":"WARN","msg":"odd \u001b[31m<b>","node":"c1","cid":"c","task":"t1","took":1500000,"deep":{"a":1}}`)},
		Silent: []Silent{{Node: "a9", Role: "agent", Detail: "no route"}}}
	b := w.signedIn(bob)
	w.shows(b.get("/ui/logs?cid=c"), http.StatusOK, "09:00:00.123", "odd &lt;b&gt;", "1.5ms", `href="/ui/tasks/t1"`, "{&#34;a&#34;:1}", "did not answer: no route")
	if w.search.Owner != bob || w.search.CID != "c" {
		t.Errorf("searched for %+v", w.search)
	}
	w.shows(b.get("/ui/logs"), http.StatusOK, "X-Correlation-ID")
	w.shows(b.get("/ui/logs?cid=%0a"), http.StatusOK, "X-Correlation-ID")
	w.shows(b.get("/ui/logs?cid=a+b"), http.StatusBadRequest, "This is not a correlation id")
	w.logs = LogsFound{Asked: 2}
	w.shows(b.get("/ui/logs?cid=c"), http.StatusOK, "No node has a line")
	w.signedIn(olga).get("/ui/logs?cid=c")
	if w.search.Owner != "" {
		t.Errorf("got only lines of %q for an operator", w.search.Owner)
	}
}

func TestListIsPagedAndKeepsItsFilter(t *testing.T) {
	w := newWorld(t, withPages)
	for range 51 {
		w.submitted(`{"image":"busybox:1","labels":{"job":"a b"}}`)
	}
	b := w.signedIn(alice)
	first := b.get("/ui/tasks?label=job%3Da+b&label=&state=pending")
	w.shows(first, http.StatusOK, `value="job=a b" checked`, `name="state" value="pending"`, "Next page")
	_, at, _ := strings.Cut(string(first.body), `rel="next"`)
	from := strings.LastIndex(string(first.body[:len(first.body)-len(at)]), `href="`)
	address, _, _ := strings.Cut(string(first.body[from+len(`href="`):]), `"`)
	second := b.get(html.UnescapeString(address))
	w.shows(second, http.StatusOK, "First page", `value="job=a b" checked`)
	if n := strings.Count(string(second.body), `<tr id="t-`); n != 1 || strings.Contains(string(second.body), `rel="next"`) {
		t.Errorf("the second page of 51 tasks has %d, at %s", n, address)
	}
}

func TestLimitsOfAKeyCountForItsPages(t *testing.T) {
	w := newWorld(t, withPages, func(c *Config) { c.Policy().Limits = Limits{KeyRate: 1, AddressRate: 1, AddressConcurrency: 1} })
	b := w.signedIn(alice)
	w.shows(b.get("/ui/tasks"), http.StatusOK)
	a := b.get("/ui/tasks")
	w.shows(a, http.StatusTooManyRequests, "key_rate", "Try again in 1 s")
	if a.header.Get("Retry-After") != "1" {
		t.Errorf("got Retry-After %q", a.header.Get("Retry-After"))
	}
}

func TestAssetsNeedNoSessionAndAreCached(t *testing.T) {
	w := newWorld(t, withPages)
	b := w.browser()
	page := string(b.get("/ui/sign-in").body)
	_, rest, _ := strings.Cut(page, `href="/ui/assets/`)
	hash, _, _ := strings.Cut(rest, "/")
	for name, kind := range map[string]string{"style.css": "text/css; charset=utf-8", "app.js": "text/javascript; charset=utf-8", "icon.svg": "image/svg+xml"} {
		a := b.get("/ui/assets/" + hash + "/" + name)
		if a.status != http.StatusOK || a.header.Get("Content-Type") != kind || !strings.Contains(a.header.Get("Cache-Control"), "immutable") {
			t.Errorf("%s: got %d %v", name, a.status, a.header)
		}
		if a := b.get("/ui/assets/other/" + name); a.status != http.StatusOK || a.header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s of another version: got %d %v", name, a.status, a.header)
		}
	}
	for _, name := range []string{"/nope.css", "/../templates/task.html", "/", ""} {
		if a := b.get("/ui/assets/" + hash + name); a.status == http.StatusOK {
			t.Errorf("%q: got %d %s", name, a.status, a.body)
		}
	}
}

// Behind a proxy that terminates TLS, the session cookie is as strict as with TLS on this
// node.
func TestSessionBehindAProxyIsSecure(t *testing.T) {
	w := newWorld(t, withPages, func(c *Config) { c.Policy().Proxies, _ = limit.ParseProxies([]string{"127.0.0.1"}) })
	b := w.browser()
	a := b.do(http.MethodPost, "/ui/sign-in", "key="+alice+"&secret=a-secret", "X-Forwarded-For", "192.0.2.1", "X-Forwarded-Proto", "https")
	if cookie := a.header.Get("Set-Cookie"); a.status != http.StatusSeeOther || !strings.HasPrefix(cookie, cookieSecure+"=") || !strings.Contains(cookie, "Secure") {
		t.Errorf("got %d, cookie %q, want one for TLS", a.status, cookie)
	}
	if a.header.Get("Strict-Transport-Security") == "" {
		t.Error("got no Strict-Transport-Security")
	}
}
