package api_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	httpapi "ecs/control/api"
	"ecs/control/api/route"
	"ecs/control/limit"
	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// declared is a world that has only the routes of a test. Their handlers answer 204.
type declared struct {
	*apitest.World
	audit  apitest.Records
	served atomic.Int32
}

func declare(t *testing.T, routes []route.Route, changes ...func(*apitest.Config)) *declared {
	d := new(declared)
	d.World = apitest.NewWorld(t, append(changes, func(c *apitest.Config) { c.Audit = telemetry.NewAudit(&d.audit) })...)
	for i := range routes {
		routes[i].Role = cmp.Or(routes[i].Role, access.Run)
		routes[i].Handle = func(w http.ResponseWriter, _ *route.Request) error {
			d.served.Add(1)
			w.WriteHeader(http.StatusNoContent)
			_, _ = w.Write(nil) // a stalled client blocks the handler here
			return nil
		}
	}
	httpapi.ReplaceRoutes(d.Handler.Handler, routes)
	return d
}

// want serves a request of Alice to its end. It checks the status, and that no handler has run for a refusal.
func (d *declared) want(status int, method, target, body string) *httptest.ResponseRecorder {
	d.T.Helper()
	a, r := httptest.NewRecorder(), httptest.NewRequest(method, target, strings.NewReader(body))
	r.SetBasicAuth(apitest.Alice, "a-secret")
	before := d.served.Load()
	d.Handler.ServeHTTP(a, r)
	if ran := d.served.Load() > before; a.Code != status || ran != (status == http.StatusNoContent) {
		d.T.Errorf("%s %s %.20s: got %d %s, want %d; the handler has run: %t", method, target, body, a.Code, a.Body, status, ran)
	}
	return a
}

func TestARouteTakesOnlyItsQueryParameters(t *testing.T) {
	d := declare(t, []route.Route{{Method: "GET", Path: "/none"}, {Method: "GET", Path: "/some", Query: "one many..."},
		{Method: "GET", Path: "/any", Query: route.AnyQuery}, {Method: "GET", Path: "/admin", Role: access.Admin}})
	for _, target := range []string{"/none", "/some", "/some?one=1&many=1&many=2", "/any?x=1&x=2&%zz"} {
		d.want(204, "GET", target, "")
	}
	for target, says := range map[string]string{
		"/none?one": "one is not a query parameter", "/some?on=1": "on is not a query parameter", "/some?many...=1": "many... is not a query parameter",
		"/some?one=1&one=1": "one is set more than once", "/some?one=%zz": "cannot be read",
	} {
		if got := d.want(400, "GET", target, "").Body.String(); !strings.Contains(got, says) {
			t.Errorf("%s: got %s, want %q", target, got, says)
		}
	}
	d.want(403, "GET", "/admin?x=1", "") // the role is checked first
}

func TestARouteWithoutABodyTakesOnlyAnEmptyOne(t *testing.T) {
	d := declare(t, []route.Route{{Method: "POST", Path: "/a"}, {Method: "DELETE", Path: "/a"}, {Method: "GET", Path: "/a"},
		{Method: "PUT", Path: "/a", Body: route.UpTo(1 << 20)}})
	for body, status := range map[string]int{"": 204, "{}": 204, `{"force":true}`: 400, "[]": 400, "text": 400, strings.Repeat(" ", api.MaxBodyV1+1): 413} {
		d.want(status, "POST", "/a", body)
		d.want(status, "DELETE", "/a", body)
		d.want(204, "GET", "/a", body)
		d.want(204, "PUT", "/a", body)
		d.want(404, "POST", "/unknown", body)
	}
}

func TestAPathAnswersOnlyItsMethodsAndNamesThem(t *testing.T) {
	d := declare(t, []route.Route{{Method: "GET", Path: "/a"}, {Method: "POST", Path: "/a"},
		{Method: "GET", Path: "/endless", NoHead: true}, {Method: route.AnyMethod, Path: "/any"}})
	const all = "GET, HEAD, OPTIONS, POST"
	for _, c := range []struct {
		method, path string
		status       int
		allow        string
	}{
		{"HEAD", "/a", 204, ""}, {"PUT", "/a", 405, all}, {"OPTIONS", "/a", 200, all},
		{"GET", "/endless", 204, ""}, {"HEAD", "/endless", 405, "GET, OPTIONS"},
		{"PATCH", "/any", 204, ""}, {"OPTIONS", "/any", 204, ""}, {"OPTIONS", "/unknown", 404, ""},
	} {
		if got := d.want(c.status, c.method, c.path, "").Header().Get("Allow"); got != c.allow {
			t.Errorf("%+v: got Allow %q", c, got)
		}
	}
}

func TestOnlyOpenPathsNameTheirMethodsWithoutAKey(t *testing.T) {
	w := apitest.NewWorld(t)
	for method, status := range map[string]int{"PUT": 405, "OPTIONS": 200} {
		if a := w.Do(method, "/docs", "", "Authorization", ""); a.Status != status || a.Header.Get("Allow") != "GET, HEAD, OPTIONS" {
			t.Errorf("%s /docs: got %d %v, want %d with Allow", method, a.Status, a.Header, status)
		}
		if a := w.Do(method, "/v2/tasks", "", "Authorization", ""); a.Status != 401 || a.Header.Get("Allow") != "" {
			t.Errorf("%s /v2/tasks: got %d %v, want 401 without Allow", method, a.Status, a.Header)
		}
	}
}

func TestTheAuditPolicyOfARouteChoosesItsRecords(t *testing.T) {
	for policy, want := range map[route.AuditPolicy][]string{
		route.AuditChanges: {"GET /admin", "POST named", "POST /admin"},
		route.AuditAlways:  {"GET named", "GET /admin", "POST named", "POST /admin"},
		route.AuditNever:   {"GET /admin", "POST /admin"},
	} {
		d := declare(t, []route.Route{{Method: route.AnyMethod, Path: "/a", Name: "named", Audit: policy},
			{Method: route.AnyMethod, Path: "/admin", Role: access.Admin, Audit: policy}})
		for _, method := range []string{"GET", "POST"} {
			d.want(204, method, "/a", "")
			d.want(403, method, "/admin", "")
		}
		var got []string
		for _, record := range d.audit.All(t, len(want)) {
			got = append(got, fmt.Sprint(record["method"], " ", record["action"]))
		}
		if !slices.Equal(got, want) {
			t.Errorf("policy %d: got %q, want %q", policy, got, want)
		}
	}
}

func TestARouteThatFreesIsServedBeyondTheLimitOfItsKey(t *testing.T) {
	d := declare(t, []route.Route{{Method: "GET", Path: "/a"}, {Method: "DELETE", Path: "/a", Frees: true}}, limited(limit.Limits{KeyConcurrency: 1}))
	d.Stall("/a", []string{"Authorization", apitest.Basic(apitest.Alice, "a-secret")})
	d.want(429, "GET", "/a", "")
	d.want(204, "DELETE", "/a", "")
}
