package api_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	httpapi "ecs/control/api"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// The answer tells whether credentials were sent, but not whether the key exists.
func TestUnauthenticatedAnswersDoNotRevealKeys(t *testing.T) {
	w := apitest.NewWorld(t)
	missing := same401(w, "", "Bearer x", "Basic !!")
	refused := same401(w, apitest.Basic(apitest.Alice, "wrong"), apitest.Basic("nobody", "a-secret"), apitest.Basic(apitest.Alice, ""), apitest.Basic("", ""))
	if !strings.Contains(missing, "Basic authentication") || !strings.Contains(refused, "the key or the secret is wrong") {
		t.Errorf("got %q without a key and %q with a wrong one, want different advice", missing, refused)
	}
	for _, path := range []string{"/nope", "/v1.1/_health", "/v1.1/_version", "/metrics", "/v2/nodes", "/v2/cluster"} {
		w.Problem(w.Do(http.MethodGet, path, "", "Authorization", ""), http.StatusUnauthorized, api.CodeUnauthorized)
	}
	for path, status := range map[string]int{"/openapi.yaml": 200, "/docs": 200, "/": 200} {
		if a := w.Do(http.MethodGet, path, "", "Authorization", ""); a.Status != status {
			t.Errorf("%s: got %d, want %d without a key", path, a.Status, status)
		}
	}
}

// same401 sends a request with each of the headers. All must get the same answer with
// status 401. It returns its detail.
func same401(w *apitest.World, headers ...string) string {
	w.T.Helper()
	var first api.Problem
	for i, header := range headers {
		a := w.Do(http.MethodGet, "/v2/tasks", "", "Authorization", header)
		p := w.Problem(a, http.StatusUnauthorized, api.CodeUnauthorized)
		if got := a.Header.Get("WWW-Authenticate"); !strings.HasPrefix(got, "Basic ") {
			w.T.Errorf("%q: got WWW-Authenticate %q, want Basic", header, got)
		}
		p.CID = ""
		if i == 0 {
			first = p
		}
		if !reflect.DeepEqual(p, first) {
			w.T.Errorf("%q: got %+v, want the same as %+v", header, p, first)
		}
	}
	return first.Detail
}

func TestEveryAnswerCarriesACorrelationID(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, path := range []string{"/v2/tasks", "/nope", "/docs", "/v2/tasks/none"} {
		if got := w.Do(http.MethodGet, path, "", api.HeaderCID, "mine-1.2_3").Header.Get(api.HeaderCID); got != "mine-1.2_3" {
			t.Errorf("%s: got %q, want the caller's", path, got)
		}
		for _, insane := range []string{"", "a b", strings.Repeat("x", 65), `a"b`, "ü"} {
			got := w.Do(http.MethodGet, path, "", api.HeaderCID, insane).Header.Get(api.HeaderCID)
			if !regexp.MustCompile(`^[0-9a-f]{32}$`).MatchString(got) {
				t.Errorf("%s: got %q for %q, want a new one", path, got, insane)
			}
		}
	}
	id := w.Task(w.Do(http.MethodPost, "/v2/tasks", `{"image":"busybox:1"}`, api.HeaderCID, "of-the-task")).ID
	if got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+id, "")).CID; got != "of-the-task" {
		t.Errorf("got %q in the task, want the correlation id of the request that submitted it", got)
	}
}

func TestWrongPathsAndMethodsAreProblems(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, path := range []string{"/nope", "//", "/v2//tasks", "/v2/tasks/", "/v2/tasks/%2e%2e", "/v2/tasks/%00", "/v2/tasks/a%2fb", "/v2/tasks/x/nope",
		"/v2/tasks/" + strings.Repeat("x", 100), "/V2/tasks", "/v1.1/tasks/x", "/docs/"} {
		w.Problem(w.Do(http.MethodGet, path, ""), http.StatusNotFound, api.CodeNotFound)
	}
	for path, allow := range map[string]string{"/v2/tasks": "GET, HEAD, OPTIONS, POST", "/v1.1/tasks": "OPTIONS, POST", "/v2/nodes/a1/drain": "OPTIONS, POST"} {
		a := w.Do(http.MethodDelete, path, "")
		w.Problem(a, http.StatusMethodNotAllowed, api.CodeNotAllowed)
		if got := a.Header.Get("Allow"); got != allow {
			t.Errorf("%s: got Allow %q, want %q", path, got, allow)
		}
	}
	if index := apitest.DecodeAs[api.Index](t, w.Do(http.MethodGet, "/", "", "Authorization", "")); index.OpenAPI != "/openapi.yaml" || index.Documentation != "/docs" {
		t.Errorf("got %+v at the root", index)
	}
}

func TestBodiesAreTakenAsTheyAre(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, path := range []string{"/v2/tasks", "/v1.1/tasks", "/v1.0/tasks/"} {
		w.Problem(w.Do(http.MethodPost, path, "\x1f\x8b", "Content-Encoding", "gzip"), http.StatusUnsupportedMediaType, api.CodeMediaType)
	}
	// Without Content-Length the limit is applied while reading.
	req, err := http.NewRequest(http.MethodPost, w.URL+"/v2/tasks", struct{ *strings.Reader }{strings.NewReader(`{"image":"` + strings.Repeat("x", 300<<10))})
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth(apitest.Alice, "a-secret")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("got %d for 300 KiB in chunks, want 413", resp.StatusCode)
	}
}

func TestLongPollOutlivesTheReadTimeout(t *testing.T) {
	s := newHandlerWorld(t)
	a, err := s.Try(http.MethodPost, "/v2/tasks?wait=700ms", `{"image":"busybox:1"}`)
	if err != nil || a.Status != http.StatusAccepted {
		t.Errorf("got %d %v, want 202 after a wait longer than the server's read timeout", a.Status, err)
	}
}

// newHandlerWorld returns a world whose server has a read timeout of 200 ms.
func newHandlerWorld(t *testing.T) *apitest.World {
	return apitest.NewWorldOn(t, func(s *http.Server) { s.ReadTimeout, s.ReadHeaderTimeout = 200*time.Millisecond, 200*time.Millisecond })
}

func TestServerBoundsSlowClients(t *testing.T) {
	s := httpapi.NewServer(http.NotFoundHandler())
	if s.ReadHeaderTimeout != 5*time.Second || s.ReadTimeout != 30*time.Second || s.IdleTimeout != 620*time.Second ||
		s.MaxHeaderBytes != 16<<10 || s.WriteTimeout != 0 {
		t.Errorf("got %+v", s)
	}
}

func TestPanicIsAnInternalError(t *testing.T) {
	w := apitest.NewWorld(t)
	w.OnExplain = func(context.Context) (string, int, error) { panic("out of order") }
	id := w.Submitted(`{"image":"busybox:1"}`)
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+string(id), ""), http.StatusInternalServerError, api.CodeInternal)
	if a := w.Do(http.MethodGet, "/v2/tasks", ""); a.Status != http.StatusOK {
		t.Errorf("got %d for the next request, want 200", a.Status)
	}
}

func TestBusyAuthenticatorIsNotAWrongSecret(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Auth = stuck{} })
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, w.URL+"/v2/tasks", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth(apitest.Alice, "x")
	if resp, err := http.DefaultClient.Do(req); err == nil {
		resp.Body.Close()
		t.Errorf("got %d from an authenticator that never answers", resp.StatusCode)
	}
}

type stuck struct{}

func (stuck) Holder(string) (access.Principal, string, bool) { return access.Principal{}, "", false }

func (s stuck) FormerHolder(key string) (access.Principal, string, bool) { return s.Holder(key) }

func (stuck) Remembered(string, string) (access.Principal, bool) { return access.Principal{}, false }

func (stuck) Behind() bool { return false }

func (stuck) StillValid(access.Principal) bool { return true }

func (stuck) Changed() (<-chan struct{}, time.Duration) { return nil, 0 }

func (stuck) Authenticate(ctx context.Context, _ auth.Attempt) (access.Principal, error) {
	<-ctx.Done()
	return access.Principal{}, ctx.Err()
}

func TestRetryAfterComesWithEveryPassingRefusal(t *testing.T) {
	h := new(route.Problems)
	for _, info := range api.Codes() {
		rec := httptest.NewRecorder()
		h.Write(rec, &route.Request{Request: httptest.NewRequest(http.MethodGet, "/", nil)}, &api.Problem{Code: info.Code})
		seconds, _ := strconv.Atoi(rec.Header().Get("Retry-After"))
		if rec.Code != info.Status || info.Retry != (seconds > 0) || info.Retry != (info.Status == http.StatusServiceUnavailable || info.Status == http.StatusTooManyRequests) {
			t.Errorf("%s: got %d with Retry-After %d, want %d and one exactly for 429 and 503", info.Code, rec.Code, seconds, info.Status)
		}
	}
}

// The read timeout must not end a long answer over HTTP/2, where deadlines work
// differently.
func TestAnswersLastUnderHTTP2(t *testing.T) {
	w := apitest.NewWorld(t)
	s := httptest.NewUnstartedServer(nil)
	s.Config = httpapi.NewServer(w.Handler)
	s.Config.ReadTimeout = 200 * time.Millisecond
	s.EnableHTTP2 = true
	s.StartTLS()
	defer s.Close()
	id := w.Submitted(apitest.Hello)
	req, err := http.NewRequest(http.MethodGet, s.URL+"/v2/tasks/"+string(id)+"/output?follow=true", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth(apitest.Alice, "a-secret")
	resp, err := s.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	quiet := time.NewTimer(500 * time.Millisecond)
	defer quiet.Stop()
	<-quiet.C // longer than the read timeout
	attemptID := w.Start(id)
	w.Print(id, api.Stdout, "late", true)
	w.Finish(attemptID, apitest.Exited(0))
	got, err := io.ReadAll(resp.Body)
	if err != nil || string(got) != "late" || resp.ProtoMajor != 2 || resp.Trailer.Get(api.HeaderBytes) != "4" {
		t.Errorf("got %q, %v over HTTP/%d with trailers %v, want the complete output", got, err, resp.ProtoMajor, resp.Trailer)
	}
}

// Requests with wrong secrets must not fill the disk with log lines. Lines left out are
// counted.
func TestRefusedRequestsAreSampledInTheLog(t *testing.T) {
	ring := telemetry.NewRing(io.Discard, 0)
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Log = telemetry.NewLogger(ring, slog.LevelInfo) })
	for range refusedBurst + 20 {
		w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, "Authorization", "")
	}
	w.Submitted(apitest.Hello) // requests with a valid key are always logged
	log := string(bytes.Join(ring.Lines(""), []byte("\n")))
	lines := strings.Count(log, `"status":401`)
	if lines < refusedBurst || lines > refusedBurst+15 || !strings.Contains(log, `"status":202`) {
		t.Errorf("got %d lines for requests without a key, want about %d", lines, refusedBurst)
	}
}

func TestLoadBalancerSeesWhetherTheNodeCanAnswer(t *testing.T) {
	w := apitest.NewWorld(t)
	s := httptest.NewServer(httpapi.NewHealth(w.Health))
	defer s.Close()
	get := func(path string) int {
		resp, err := http.Get(s.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if want := `"warnings":["expires soon"]`; err != nil || path == "/readyz" && !strings.Contains(string(text), want) {
			t.Errorf("%s: got %s, %v, want %s in it", path, text, err, want)
		}
		return resp.StatusCode
	}
	for _, ready := range []bool{true, false} {
		w.HealthReport = api.Health{Ready: ready, Reasons: []string{"the node is draining"}, Warnings: []string{"expires soon"}}
		want := map[bool]int{true: 200, false: 503}[ready]
		for _, path := range []string{"/_only_for_lb_health_check", "/readyz"} {
			if got := get(path); got != want {
				t.Errorf("%s: got %d while ready is %v, want %d", path, got, ready, want)
			}
		}
		if got := get("/livez"); got != 200 {
			t.Errorf("/livez: got %d, want 200", got)
		}
	}
	for _, path := range []string{"/", "/v2/tasks", "/metrics"} {
		if got := get(path); got != http.StatusNotFound {
			t.Errorf("%s: got %d on the load balancer's port, want 404", path, got)
		}
	}
}
