package api_test

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	httpapi "ecs/control/api"
	"ecs/control/api/e2b"
	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/relay"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/fake/apitest"
)

// The secrets of a teamScene. All but that of the webhook are hush.
const (
	hush          = "hush-hush"
	webhookSecret = "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"
)

// teamScene is a team with one of each kind of work.
type teamScene struct {
	*apitest.World
	newKey  func(access.Key) []string
	tokens  auth.Signer
	tasks   []task.ID // a running sandbox, a paused one that any call resumes, and a finished task
	batch   string
	entered atomic.Int64 // calls to agents that enter a container or can slow its program
}

// countingAgent counts the calls of teamScene.entered.
type countingAgent struct {
	*apitest.World
	calls *atomic.Int64
}

func (a countingAgent) Tunnel(ctx context.Context, t *task.Task) (io.ReadWriteCloser, error) {
	a.calls.Add(1)
	return a.Helper.Tunnel(ctx, t)
}

func (a countingAgent) Input(ctx context.Context, t *task.Task, writer string) (relay.Input, error) {
	a.calls.Add(1)
	return a.Inputs.Input(ctx, t, writer)
}

func (a countingAgent) SendFiles(ctx context.Context, t *task.Task, files io.Reader) error {
	a.calls.Add(1)
	return a.Inputs.SendFiles(ctx, t, files)
}

func (a countingAgent) Attached(
	ctx context.Context, t *task.Task, name string, offset int64, send func(relay.Chunk) error,
) error {
	a.calls.Add(1)
	return a.World.Attached(ctx, t, name, offset, send)
}

// countingSaves counts the calls that postpone the idle timeout of a sandbox.
type countingSaves struct {
	*apitest.FakeSaves
	calls *atomic.Int64
}

func (s countingSaves) Use(context.Context, *task.Task) { s.calls.Add(1) }

func newTeamScene(t *testing.T) *teamScene {
	s := new(teamScene)
	s.World, s.newKey = apitest.KeyWorld(t, apitest.KeepingFiles(new(storetest.Memory)), func(c *apitest.Config) {
		agent := countingAgent{c.Reader.(*apitest.World), &s.entered}
		c.Tunnels, c.Inputs, c.Outputs = agent, agent, agent
		c.Saves = countingSaves{&agent.Saves, &s.entered}
		c.Webhooks.Tries = func(context.Context, []string) map[string]*ecsv1.DeliveryTries { return nil }
		c.Log = slog.New(slog.DiscardHandler)
	})
	s.tokens = auth.Signer{Keys: auth.NewKeyring(nil, access.Run, s.World), MAC: apitest.Seals{}.MAC}
	s.TakesCommands()
	s.Apply(state.Found{Cluster: "c"})
	mate := s.newKey(access.Key{ID: "mate", Team: "data"})
	do := func(method, path, body string) apitest.Answer {
		t.Helper()
		a := s.Do(method, path, body, mate...)
		if a.Status >= http.StatusBadRequest {
			t.Fatalf("%s %s: got %s", method, path, a.Body)
		}
		return a
	}
	const (
		secrets = `"secrets":["STORED"],"secret_env":["OWN=` + hush + `"],` +
			`"registry_auth":{"username":"u","password":"` + hush + `"}`
		webhook = `"webhook":{"url":"https://hooks.test/` + hush + `","secret":"whsec_` + webhookSecret + `"}`
		sandbox = `"idle":true,"auto_resume":true,"allow_hosts":["a.test"],`
	)
	do(http.MethodPut, "/v2/secrets/STORED", `{"value":"`+hush+`"}`)
	for _, members := range []string{sandbox + secrets, sandbox + webhook, `"outputs":["/out"]`} {
		s.tasks = append(s.tasks, task.ID(s.Task(do(http.MethodPost, "/v2/tasks", apitest.BodyV2(members))).ID))
	}
	s.Start(s.tasks[0])
	s.Print(s.tasks[0], api.Stdout, greeting, false)
	s.Start(s.tasks[1])
	do(http.MethodPost, "/v2/tasks/"+string(s.tasks[1])+"/pause", "")
	s.finishWithAFile(s.tasks[2])

	head := `{` + webhook + `,"task":` + apitest.BodyV2(secrets)
	s.batch = s.Batch(do(http.MethodPost, "/v2/batches", head+"}\n"+`{"secret_env":["ITEM=`+hush+`"]}`)).ID
	do(http.MethodPost, "/v2/batches/"+s.batch+"/cancel", "")
	do(http.MethodPut, "/v2/schedules/nightly", head+`,"cron":"@daily"}`)
	s.entered.Store(0)
	return s
}

func (s *teamScene) finishWithAFile(id task.ID) {
	var archive strings.Builder
	w := tar.NewWriter(&archive)
	if err := w.WriteHeader(&tar.Header{Name: "out"}); err != nil || w.Close() != nil {
		s.T.Fatal("cannot write a tar: ", err)
	}
	attempt, result := s.Start(id), apitest.Exited(0)
	s.Print(id, api.OutputsTar, archive.String(), true)
	result.Outputs = &task.Outputs{Bytes: int64(archive.Len()), SHA256: sha256.Sum256([]byte(archive.String())), Entries: 1}
	s.Finish(attempt, result)
}

// holder has every kind of credential for one key of the team. It also has the tokens that no route would give to its
// role, so that the role has to be checked again where they are used.
type holder struct {
	key     string
	subject string            // the key in paths
	header  http.Header       // with the key in both forms, and a session
	links   map[string]string // that sign in to the dashboard, by the path that uses them up
	upload  url.Values        // signs the upload of a template's files
	inside  map[task.ID]sandboxTokens
}

type sandboxTokens struct{ access, traffic, link string }

func (s *teamScene) newHolder(role access.Role) *holder {
	h := &holder{key: string(role), subject: string(role), header: make(http.Header), inside: make(map[task.ID]sandboxTokens)}
	basic := s.newKey(access.Key{ID: h.key, Role: role, Team: "data"})
	for pair := range slices.Chunk(append(basic, apitest.E2BKey(h.key)...), 2) {
		h.header.Set(pair[0], pair[1])
	}
	signedIn := s.serve(h.request(http.MethodPost, "/ui/sign-in", h.signIn()))
	session, _, _ := strings.Cut(signedIn.Header().Get("Set-Cookie"), ";")
	h.header.Set("Cookie", session)
	h.links = make(map[string]string)
	for _, path := range []string{"/ui/sign-in", "/ui/sign-in/"} {
		made := s.Do(http.MethodPost, "/v2/dashboard/links", "", basic...)
		_, h.links[path], _ = strings.Cut(apitest.DecodeAs[api.DashboardLink](s.T, made).Path, "?")
	}

	who, _, _ := s.tokens.Keys.Holder(h.key)
	must := func(token string, err error) string {
		if err != nil {
			s.T.Fatal(err)
		}
		return token
	}
	for _, id := range s.tasks {
		h.inside[id] = sandboxTokens{
			access:  must(s.tokens.Issue(who, e2b.AccessTo(string(id)))),
			traffic: must(porttoken.Signer(s.tokens).Issue(who, porttoken.Scope{Task: string(id)}, time.Time{})),
			link:    must(porttoken.Signer(s.tokens).Issue(who, porttoken.Scope{Task: string(id), Port: 80}, time.Time{})),
		}
	}
	const expires = "9999999999"
	signature := must(s.tokens.Issue(who, e2b.AccessTo(fmt.Sprintf("upload\n%q%q", "", expires))))
	h.upload = url.Values{"key": {h.key}, "expires": {expires}, "signature": {signature}}
	return h
}

func (h *holder) signIn() string { return "secret=secret&key=" + h.key }

func (h *holder) request(method, target, form string) *http.Request {
	r := httptest.NewRequest(method, "https://localhost"+target, strings.NewReader(form))
	r.Header = h.header.Clone()
	if form != "" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	return r
}

var pathParameter = regexp.MustCompile(`[:*][a-z]+`)

// requests returns a request to a route for each task of the scene, and for each kind of credential that it takes.
func (s *teamScene) requests(h *holder, rt decided) (all []*http.Request) {
	method := strings.Replace(rt.Method, route.AnyMethod, http.MethodPost, 1)
	for _, id := range s.tasks {
		subject := string(id)
		for kind, other := range map[string]string{"/batches/": s.batch, "/schedules/": "nightly", "/keys/": h.subject} {
			if strings.Contains(rt.Path, kind) {
				subject = other
			}
		}
		path := pathParameter.ReplaceAllString(strings.Replace(rt.Path, ":port", "80", 1), subject)
		switch {
		case strings.HasPrefix(rt.String(), "POST /ui/sign-in"):
			all = []*http.Request{h.request(method, path, h.links[path]), h.request(method, path, h.signIn())}
		case strings.HasPrefix(path, "/ui/"):
			all = append(all, h.request(method, path+"?number=0", "port=80&lifetime=1h&image=busybox"))
		case path == "/templates/files":
			all = append(all, h.request(method, path+"?"+h.upload.Encode(), ""))
		case s.ownerOf(h.request(method, path, "")) == rt.protocol && !isInside(path):
			r := h.request(method, path, "")
			r.Header.Set(api.HeaderAttached, "true")
			all = append(all, r)
		default:
			all = append(all, h.requestsInto(id, method, path)...)
		}
	}
	for _, r := range all {
		if got := s.ownerOf(r); got != rt.protocol {
			s.T.Errorf("the request for %s reaches protocol %d, and not %d", rt, got, rt.protocol)
		}
	}
	return all
}

func isInside(path string) bool {
	return e2b.Enters(&http.Request{URL: &url.URL{Path: path}})
}

// requestsInto returns requests into a sandbox.
func (h *holder) requestsInto(id task.ID, method, path string) []*http.Request {
	tokens := h.inside[id]
	with := func(target string, header ...string) *http.Request {
		r := h.request(method, target, "")
		for pair := range slices.Chunk(append(header, e2b.HeaderSandbox, string(id)), 2) {
			r.Header.Set(pair[0], pair[1])
		}
		return r
	}
	switch {
	case method+" "+path == anyPort:
		return []*http.Request{with(path, porttoken.HeaderPort, "80", porttoken.HeaderToken, tokens.traffic),
			with("/.ecs/"+tokens.link+path, porttoken.HeaderPort, "80")}
	case strings.HasPrefix(path, "/contexts"):
		return []*http.Request{with(path, e2b.HeaderToken, tokens.access), with(path, porttoken.HeaderToken, tokens.traffic)}
	case path == "/files":
		operation := map[string]string{http.MethodGet: "read", http.MethodPost: "write"}[method]
		sum := sha256.Sum256([]byte("/f:" + operation + "::" + tokens.access))
		signed := url.Values{"path": {"/f"}, "signature": {"v1_" + base64.RawStdEncoding.EncodeToString(sum[:])}}
		// The request with the token comes first, so that the node knows the signer of the other one.
		return []*http.Request{with(path+"?path=/f", e2b.HeaderToken, tokens.access), with(path + "?" + signed.Encode())}
	}
	return []*http.Request{with(path, e2b.HeaderToken, tokens.access)}
}

func (s *teamScene) ownerOf(r *http.Request) int {
	return slices.IndexFunc(httpapi.Protocols(s.Handler.Handler), func(p route.Protocol) bool { return p.Owns(r) })
}

// greeting is the output of the running sandbox.
const greeting = "hello"

// impatient is a client that leaves a stream of events once it has seen output or a pause.
type impatient struct {
	*httptest.ResponseRecorder
	leave func()
}

func (c impatient) Flush() {
	if seen := c.Body.String(); strings.Contains(seen, greeting) || strings.Contains(seen, `"paused"`) {
		c.leave()
	}
}

// serve returns when the handler has, so that all its effects are visible.
func (s *teamScene) serve(r *http.Request) (a *httptest.ResponseRecorder) {
	ctx, leave := context.WithTimeout(r.Context(), 10*time.Second)
	defer leave()
	defer func() {
		if p := recover(); p != nil && p != any(http.ErrAbortHandler) {
			panic(p)
		}
	}()
	a = httptest.NewRecorder()
	s.Handler.ServeHTTP(impatient{a, leave}, r.WithContext(ctx))
	return a
}
