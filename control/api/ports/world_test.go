package ports_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/cluster/settings"
	"ecs/internal/access"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const closedPort = 81

// world has a control node whose tasks all have the same real HTTP server, at every port but closedPort.
type world struct {
	*apitest.World
	newKey func(access.Key) []string
	alice  []string
	policy atomic.Pointer[settings.Policy]
	later  atomic.Int64 // the node's clock stands still, and a test moves it by this duration
	client *http.Client
}

func newWorld(t *testing.T, serve http.HandlerFunc, changes ...func(*apitest.Config)) *world {
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	w := new(world)
	w.policy.Store(&settings.Policy{E2B: settings.DefaultE2B()})
	w.World, w.newKey = apitest.KeyWorld(t, append(changes, func(c *apitest.Config) {
		c.Policy = w.policy.Load
		start := time.Now()
		c.Now = func() time.Time { return start.Add(time.Duration(w.later.Load())) }
	})...)
	w.TakesCommands()
	w.alice = w.newKey(access.Key{ID: "alice"})
	w.Helper.Answer(func(c apitest.HelperConn, q sandbox.Request) bool {
		if q.Port == closedPort {
			c.SendReply(sandbox.Reply{Error: sandbox.Refuse(sandbox.PortClosed, "<b>nothing</b> listens")})
		} else {
			connect(c, server.Listener.Addr().String())
		}
		return true
	})
	w.client = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{DisableCompression: true, DialContext: w.dial, DialTLSContext: w.dial}} // as if a load balancer ended TLS
	var revoking sync.WaitGroup
	revoking.Go(func() { w.Handler.EndLapsed(t.Context()) })
	t.Cleanup(func() {
		revoking.Wait()
		w.client.CloseIdleConnections()
		w.Handler.Close()
		apitest.Eventually(t, "the end of all connections to tasks", func() bool { return w.Helper.Open.Load() == 0 })
	})
	return w
}

func (w *world) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(w.URL, "http://"))
}

func connect(c apitest.HelperConn, address string) {
	tcp, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	c.SendReply(sandbox.Reply{})
	var answering sync.WaitGroup
	answering.Go(func() {
		io.Copy(c, tcp)
		c.CloseWrite()
	})
	io.Copy(tcp, c)
	io.Copy(io.Discard, c)
	tcp.Close()
	answering.Wait()
}

func (w *world) set(change func(*settings.Policy)) {
	p := *w.policy.Load()
	change(&p)
	w.policy.Store(&p)
}

// sandbox starts an idle task with further members, each of which begins with a comma.
func (w *world) sandbox(key []string, members string) string {
	w.T.Helper()
	id := w.Task(w.Do("POST", "/v2/tasks", apitest.BodyV2(`"idle":true`+members), key...)).ID
	w.Start(task.ID(id))
	return id
}

func (w *world) link(key []string, id, port string) api.PortLink {
	w.T.Helper()
	return apitest.DecodeAs[api.PortLink](w.T, w.Do("POST", "/v2/tasks/"+id+"/ports/"+port+"/link", "", key...))
}

func (w *world) newLink() api.PortLink { return w.link(w.alice, w.sandbox(w.alice, ""), "80") }

func (w *world) open(method, url string, body io.Reader, header ...string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(w.T.Context(), method, url, body)
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return w.client.Do(r)
}

// want makes a request, and checks its status and a part of its body.
func (w *world) want(status int, part, method, url string, header ...string) apitest.Answer {
	w.T.Helper()
	resp, err := w.open(method, url, nil, header...)
	if err != nil {
		w.T.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status || !strings.Contains(string(body), part) {
		w.T.Errorf("%s %s %q: got %d %s, %v; want %d with %q", method, url, header, resp.StatusCode, body, err, status, part)
	}
	return apitest.Answer{Status: resp.StatusCode, Header: resp.Header, Body: body}
}

func navigation(site string, more ...string) []string {
	return append([]string{"Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "document", "Sec-Fetch-Site", site}, more...)
}

// cookies returns what a browser has after it has opened a link from a page of that site.
func (w *world) cookies(link, site string) string {
	w.T.Helper()
	var pairs []string
	for _, line := range w.want(303, "", "GET", link, navigation(site)...).Header.Values("Set-Cookie") {
		pair, attributes, _ := strings.Cut(line, ";")
		if pairs = append(pairs, pair); !strings.Contains(attributes, "HttpOnly") {
			w.T.Errorf("scripts can read %s", line)
		}
	}
	return strings.Join(pairs, "; ")
}

// mirror answers with the request, and with the headers that its query names.
func mirror(w http.ResponseWriter, r *http.Request) {
	for name, values := range r.URL.Query() {
		w.Header()[name] = values
	}
	if r.URL.Query().Has("Location") {
		w.WriteHeader(http.StatusFound)
	}
	io.WriteString(w, r.Method+" "+r.RequestURI+" at "+r.Host+"\n")
	r.Header.Write(w)
}
