package api_test

import (
	"context"
	"fmt"
	"html"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	httpapi "ecs/control/api"
	"ecs/control/api/route"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// anyPort stands for the addresses of tasks' ports, which have no routes.
const anyPort = "GET /any/path/of/a/port"

// callersOfAllProtocols extends allowedCallers with the routes of the dashboard, of E2B and of the ports.
func callersOfAllProtocols() map[string]string {
	allowed := allowedCallers()
	add := func(callers, prefix string, routes ...string) {
		for _, rt := range routes {
			allowed[strings.Replace(rt, " ", " "+prefix, 1)] = callers
		}
	}
	add(anybody, "/ui/", "GET assets/*file", "GET sign-in", "POST sign-in", "POST sign-out")
	add(readers, "/ui/", "GET ", "GET usage", "GET usage.csv", "GET usage.json",
		"GET tasks", "GET tasks/:id", "GET tasks/:id/output", "GET tasks/:id/outputs", "GET tasks/:id/file",
		"GET batches", "GET batches/:id", "GET batches/:id/results.csv", "GET schedules", "GET schedules/:id")
	add(runners, "/ui/", "GET logs", "GET run", "POST run", "GET images", "GET secrets",
		"POST tasks/:id/stop", "POST tasks/:id/pause", "POST tasks/:id/resume", "POST tasks/:id/link",
		"POST tasks/:id/rerun", "POST batches/:id/cancel", "POST batches/:id/retry",
		"POST batches/:id/pause", "POST batches/:id/resume", "POST batches/:id/pace",
		"POST schedules/:id/pause", "POST schedules/:id/resume", "POST schedules/:id/start", "POST schedules/:id/remove")
	add(operators, "/ui/", "GET cluster", "GET nodes", "GET nodes/:id", "POST nodes/:id/drain", "POST nodes/:id/undrain")
	add(adminsOnly, "/ui/", "GET keys")

	add(anybody, "", "OPTIONS /files")
	add(runners, "", anyPort, "GET /health", "GET /files", "POST /files", "POST /execute",
		"GET /contexts", "POST /contexts", "DELETE /contexts/:id", "POST /contexts/:id/restart", "GET /snapshots",
		"GET /templates", "GET /v2/templates", "POST /v3/templates", "POST /templates/tags", "PUT /templates/files",
		"POST /v2/templates/*rest", "GET /templates/*rest", "DELETE /templates/*rest",
		"GET /secrets", "POST /secrets", "GET /secrets/:id", "POST /secrets/:id", "DELETE /secrets/:id")
	add(runners, "/process.Process/",
		"* Start", "* Connect", "* List", "* SendSignal", "* SendInput", "* Update", "* CloseStdin")
	add(runners, "/filesystem.Filesystem/", "* Stat", "* MakeDir", "* Move", "* Remove", "* ListDir",
		"* WatchDir", "* CreateWatcher", "* GetWatcherEvents", "* RemoveWatcher")
	for _, prefix := range []string{"/sandboxes", "/v2/sandboxes"} {
		add(runners, prefix, "POST ", "GET ", "GET /:id", "DELETE /:id", "POST /:id/connect", "POST /:id/timeout",
			"POST /:id/pause", "POST /:id/resume", "POST /:id/fork", "POST /:id/snapshots", "GET /:id/metrics",
			"PUT /:id/network", "GET /:id/logs")
	}
	return allowed
}

// decided is a route of any protocol, with the callers that may use it.
type decided struct {
	route.Route
	protocol int // its position in httpapi.Protocols
	callers  string
}

func (d decided) String() string { return d.Method + " " + d.Path }

// everyRoute returns the routes of the real routers, and fails the test if one has no decision.
func (s *teamScene) everyRoute() (all []decided) {
	allowed := callersOfAllProtocols()
	unused := maps.Clone(allowed)
	for i, p := range httpapi.Protocols(s.Handler.Handler) {
		routes := p.Routes
		if len(routes) == 0 {
			method, path, _ := strings.Cut(anyPort, " ")
			routes = []route.Route{{Method: method, Path: path}}
		}
		for _, rt := range routes {
			name := rt.Method + " " + rt.Path
			if allowed[name] == "" && strings.HasPrefix(rt.Path, "/ui/") {
				name = strings.TrimSuffix(name, "/")
			}
			if allowed[name] == "" {
				s.T.Errorf("%s has no decision: add who may call it to control/api/roles_test.go or walk_test.go", name)
				continue
			}
			delete(unused, name)
			all = append(all, decided{rt, i, allowed[name]})
		}
	}
	if len(unused) > 0 {
		s.T.Errorf("these routes have a decision, but do not exist: %q", slices.Sorted(maps.Keys(unused)))
	}
	return all
}

// mayStoreLinks are the only routes with which a caller that cannot run tasks changes the replicated state.
var mayStoreLinks = regexp.MustCompile(`^POST (/v2/dashboard/links|/ui/sign-in/?)$`)

// walk calls every route for every subject, and passes the statuses of each route to check.
// It fails the test if a call changes the state, enters a container, or reveals a secret.
func (s *teamScene) walk(h *holder, check func(rt decided, statuses []int)) {
	for i, rt := range s.everyRoute() {
		var statuses []int
		before := s.Snapshot()
		for _, r := range s.requests(h, rt) {
			r.RemoteAddr = fmt.Sprintf("127.0.%d.%d:1", i/256, i%256) // one client would reach its limit of refusals
			a := s.serve(r)
			statuses = append(statuses, a.Code)
			if body := a.Body.String(); strings.Contains(body, hush) || strings.Contains(body, webhookSecret) {
				s.T.Errorf("%s reveals a secret: %s", rt, body)
			}
		}
		check(rt, statuses)
		if s.Snapshot() != before && !mayStoreLinks.MatchString(rt.String()) {
			s.T.Errorf("%s has changed the replicated state", rt)
		}
		if calls := s.entered.Swap(0); calls > 0 {
			s.T.Errorf("%s has made %d calls that reach into a container", rt, calls)
		}
	}
}

func only(statuses []int, want int) bool {
	return slices.Min(statuses) == want && slices.Max(statuses) == want
}

func TestAReadKeyOnlyLooksOnEveryRoute(t *testing.T) {
	s := newTeamScene(t)
	s.walk(s.newHolder(access.Read), func(rt decided, statuses []int) {
		switch {
		case rt.callers == anybody:
		case !slices.Contains(strings.Fields(rt.callers), "read"):
			if !only(statuses, http.StatusForbidden) {
				t.Errorf("%s: got %v, want only refusals because of the role", rt, statuses)
			}
		case slices.Min(statuses) > http.StatusCreated || slices.Max(statuses) >= http.StatusInternalServerError:
			t.Errorf("%s: got %v, want it to work", rt, statuses)
		}
	})
}

// The pages are searched for links, so that new ones are tried too.
func TestTheDashboardOffersAReadKeyNothingThatIsRefused(t *testing.T) {
	s := newTeamScene(t)
	h := s.newHolder(access.Read)
	offer := regexp.MustCompile(`(?:href|method="get" action)="(/ui/[^"#]*)`)
	post := regexp.MustCompile(`method="post" action="([^"]*)"`)
	const missing = "/ui/tasks/unknown"
	pages := []string{"/ui/", missing}
	for i := 0; i < len(pages); i++ {
		a := s.serve(h.request(http.MethodGet, pages[i], ""))
		if a.Code != http.StatusOK && pages[i] != missing {
			t.Errorf("%s: got %d", pages[i], a.Code)
			continue // an error page may link to ever new ones
		}
		for _, found := range post.FindAllStringSubmatch(a.Body.String(), -1) {
			if found[1] != "/ui/sign-out" {
				t.Errorf("%s has a form for %s", pages[i], found[1])
			}
		}
		for _, found := range offer.FindAllStringSubmatch(a.Body.String(), -1) {
			if page := html.UnescapeString(found[1]); !slices.Contains(pages, page) {
				pages = append(pages, page)
			}
		}
	}
	for _, want := range []string{"tasks/" + string(s.tasks[1]), "batches/" + s.batch, "schedules/nightly", "/file?"} {
		if !strings.Contains(strings.Join(pages, " "), want) {
			t.Errorf("no page leads to %s: %q", want, pages)
		}
	}
}

func TestAnExpiredKeyIsRefusedOnEveryRoute(t *testing.T) {
	s := newTeamScene(t)
	h := s.newHolder(access.Admin)
	expired := access.Key{ID: h.key, Expiry: access.Expiry{ExpiresAt: time.Now().Add(-time.Second)}}
	if err := s.UpdateKey(t.Context(), expired, []string{access.FieldExpiry}); err != nil {
		t.Fatal(err)
	}
	s.walk(h, func(rt decided, statuses []int) {
		want := http.StatusUnauthorized
		if rt.Method == http.MethodGet && strings.HasPrefix(rt.Path, "/ui/") {
			want = http.StatusSeeOther // to the form for signing in
		}
		signsIn := strings.HasPrefix(rt.String(), "POST /ui/sign-in")
		if (rt.callers != anybody || signsIn) && !only(statuses, want) {
			t.Errorf("%s: got %v, want only %d", rt, statuses, want)
		}
	})
}

// The refusals above would mean nothing if the walk sent credentials that never work.
func TestTheWalksCredentialsWorkForAValidAdminKey(t *testing.T) {
	s := newTeamScene(t)
	s.tasks, s.batch = []task.ID{"unknown"}, "unknown" // so that no call waits for a container
	h := s.newHolder(access.Admin)
	h.subject = "unknown" // so that the key is neither revoked nor rotated
	for _, rt := range s.everyRoute() {
		for _, r := range s.requests(h, rt) {
			ctx, cancel := context.WithTimeout(r.Context(), 100*time.Millisecond) // some calls wait for their new task
			a := s.serve(r.WithContext(ctx))
			cancel()
			signedOut := strings.Contains(a.Header().Get("Location"), "sign-in?next")
			refused := a.Code == http.StatusUnauthorized || a.Code == http.StatusForbidden || signedOut
			if refused {
				t.Errorf("%s %s: got %d %s", r.Method, r.URL, a.Code, a.Body)
			}
		}
	}
}

func TestOnlyAKeyThatMayRunMakesAProgramWaitForItsReader(t *testing.T) {
	s := newTeamScene(t)
	for role, want := range map[access.Role]bool{access.Read: false, access.Run: true} {
		r := s.newHolder(role).request(http.MethodGet, "/v2/tasks/"+string(s.tasks[0])+"/events", "")
		r.Header.Set(api.HeaderAttached, "true")
		s.serve(r)
		if got := s.entered.Swap(0) > 0; got != want {
			t.Errorf("%s: got attached %t, want %t", role, got, want)
		}
	}
}
