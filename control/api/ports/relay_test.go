package ports_test

import (
	"bufio"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"ecs/control/cluster/settings"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestTheServerGetsTheRequestWithoutCredentialsOfECS(t *testing.T) {
	w := newWorld(t, mirror)
	link := w.newLink()
	for _, target := range []string{"ui/", "files", "v2/tasks", "a%2Fb//c/../%C3%A4?x=1;y&import&z=%"} {
		w.want(200, "PROPFIND /"+target+" at 80-t1.localhost", "PROPFIND", link.URL+target)
	}
	cookie := w.cookies(link.URL, "none")
	_, token, _ := strings.Cut(cookie, "=")
	a := w.want(200, "Cookie: a={\"b\": 1}; c=2\r", "GET", link.URL, "Cookie", `a={"b": 1}; `+cookie+"; __Secure-ecs_session=x; c=2", w.alice[0], w.alice[1],
		"Referer", link.URL, "X-Access-Token", token, "E2b-Traffic-Access-Token", token, "X-Api-Key", "e2b_00", "X-Forwarded-For", "10.9.9.9")
	for _, secret := range []string{token, "Authorization", "e2b_", "10.9.9.9"} {
		if strings.Contains(string(a.Body), secret) {
			t.Errorf("the server got %s:\n%s", secret, a.Body)
		}
	}
	for name, own := range map[string]string{"Authorization": apitest.Basic("me", "x"), "X-Access-Token": "e30.e30.x", "X-Api-Key": "mine"} {
		w.want(200, name+": "+own, "GET", link.URL, name, own)
	}
	expired := w.newKey(access.Key{ID: "expired", Expiry: access.Expiry{ExpiresAt: time.Now()}})
	if a := w.want(200, "", "GET", link.URL, expired...); strings.Contains(string(a.Body), "Authorization") {
		t.Error("the server got the secret of an expired key, which an admin may extend")
	}
	masked := w.link(w.alice, w.sandbox(w.alice, `,"port_host":"localhost:${PORT}"`), "80")
	w.want(200, "at localhost:80\nOrigin: http://localhost:80\r", "GET", masked.URL, "Origin", masked.Address)
	w.want(200, "X-Forwarded-Host: localhost:80\r", "GET", masked.URL)
	if a := w.want(200, "", "GET", link.URL, "Connection", "Upgrade", "Upgrade", "h2c"); strings.Contains(string(a.Body), "h2c") {
		t.Error("the server could switch to HTTP/2, and would then get the link")
	}
}

func TestAnswersStayWithinTheirAddress(t *testing.T) {
	w := newWorld(t, mirror)
	link := w.newLink()
	cookie := w.cookies(link.URL, "none")
	sent := url.Values{"Set-Cookie": {"a=1; DOMAIN = localhost; Path=/", "ecs_port=x", "=__Host-ecs_port=x"}, "Clear-Site-Data": {`"*"`},
		"X-Ecs-Error": {"x"}, "Cdn-Cache-Control": {"max-age=9"}, "Access-Control-Allow-Origin": {"*"}, "Cache-Control": {"max-age=9"}}
	got := w.want(200, "", "GET", link.Address+"/?"+sent.Encode(), "Cookie", cookie).Header
	sent.Set("X-Content-Type-Options", "")
	for name := range sent {
		want := map[string]string{"Set-Cookie": "a=1; Path=/", "Cache-Control": "max-age=9, private"}[name]
		if values := strings.Join(got.Values(name), ", "); values != want {
			t.Errorf("%s is %q, want %q", name, values, want)
		}
	}
	for _, target := range []string{"/docs/", link.Address + "/docs/", "http://localhost:80/docs/"} {
		w.want(200, "GET /docs/ at", "GET", link.Address+w.want(302, "", "GET", link.URL+"?Location="+target).Header.Get("Location"))
	}
	for _, target := range []string{"//80-t2.localhost/", `/\80-t2.localhost/`, link.Address + "@80-t2.localhost/"} {
		got := w.want(200, "", "GET", link.Address+"/?Location="+url.QueryEscape(target), navigation("none", "Cookie", cookie)...).Header
		if got.Get("Refresh") != "0; url="+target {
			t.Errorf("the redirect to %s has become %v", target, got)
		}
	}
}

func TestServersThatGiveNoAnswer(t *testing.T) {
	w := newWorld(t, func(w http.ResponseWriter, r *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, r.URL.Query().Get("say"))
		conn.Close()
	})
	link := w.newLink()
	for _, text := range []string{"", "SSH-2.0\r\n", "HTTP/1.1 000 x\r\n\r\n", "HTTP/1.1 101 x\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n"} {
		w.want(502, "ecsctl forward", "GET", link.URL+"?say="+url.QueryEscape(text))
	}
	closed := w.link(w.alice, "t1", "81")
	w.want(502, `"port_closed"`, "GET", closed.URL)
	page := w.want(502, "&lt;b&gt;nothing", "GET", closed.Address, navigation("none", "Cookie", w.cookies(closed.URL, "none"))...)
	if !strings.Contains(string(page.Body), "location.reload") {
		t.Error("the page does not wait for the server")
	}
}

func TestBodiesStreamInBothDirectionsAtOnce(t *testing.T) {
	w := newWorld(t, func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		control.EnableFullDuplex()
		for lines := bufio.NewScanner(r.Body); control.Flush() == nil && lines.Scan(); {
			io.WriteString(w, lines.Text()+"\n")
		}
	})
	body, send := io.Pipe()
	defer send.Close()
	resp, err := w.open("POST", w.newLink().URL, body)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	lines := bufio.NewReader(resp.Body)
	for _, line := range []string{"one\n", "two\n"} {
		io.WriteString(send, line)
		if got, err := lines.ReadString('\n'); got != line {
			t.Fatalf("got %q, %v; want %q", got, err, line)
		}
	}
}

func TestWebSocketsEndWithTheirPermission(t *testing.T) {
	for _, cause := range []string{"expiry", "revocation", "shutdown"} {
		t.Run(cause, func(t *testing.T) {
			w := newWorld(t, func(w http.ResponseWriter, r *http.Request) {
				if conn, err := websocket.Accept(w, r, nil); err == nil {
					defer conn.CloseNow()
					conn.Read(t.Context())
				}
			})
			link := w.newLink()
			if cause == "expiry" {
				w.later.Store(int64(time.Hour - 3*time.Second))
			}
			conn, _, err := websocket.Dial(t.Context(), link.URL, &websocket.DialOptions{HTTPClient: w.client})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.CloseNow()
			switch cause {
			case "revocation":
				w.Do("DELETE", "/v2/keys/alice", "", w.newKey(access.Key{ID: "root", Role: access.Admin})...)
				w.want(401, "revoked", "GET", link.URL)
			case "shutdown":
				w.Handler.Detach()
			}
			defer time.AfterFunc(time.Minute, func() { t.Error("the WebSocket stays open"); conn.CloseNow() }).Stop()
			conn.Read(t.Context())
		})
	}
}

func TestAFloodAtAPublicPortHarmsNobodyElse(t *testing.T) {
	const passed, waiting = 160, 352
	arrived, release := make(chan struct{}, passed+waiting), make(chan struct{})
	w := newWorld(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hold" {
			arrived <- struct{}{}
			<-release
		}
	})
	w.set(func(p *settings.Policy) { p.Ports.AllowPublic, p.Limits.KeyConcurrency = true, 5 })
	id := w.sandbox(w.alice, `,"public_ports":[80]`)
	statuses := make(chan int, passed+waiting+1)
	var visitors sync.WaitGroup
	for range cap(statuses) {
		visitors.Go(func() {
			status := 0
			if resp, err := w.open("GET", "http://80-"+id+".localhost/hold", nil); err == nil {
				status = resp.StatusCode
				resp.Body.Close()
			}
			statuses <- status
		})
	}
	if status := <-statuses; status != 429 {
		t.Errorf("the request beyond the limit got %d", status)
	}
	for range passed {
		<-arrived
	}
	w.want(200, "", "GET", w.link(w.alice, id, "82").URL)
	if len(arrived) > 0 {
		t.Errorf("%d requests beyond the limit have reached the task", len(arrived))
	}
	close(release)
	visitors.Wait()
	for range passed + waiting {
		if status := <-statuses; status != 200 {
			t.Fatalf("a request that has waited got %d", status)
		}
	}
}

func TestEachOwnerHasARateOfItsOwn(t *testing.T) {
	w := newWorld(t, mirror)
	w.set(func(p *settings.Policy) { p.Limits.PortRate = 1 })
	link, bob := w.newLink(), w.newKey(access.Key{ID: "bob"})
	for served := 0; ; served++ {
		resp, err := w.open("HEAD", link.URL, nil)
		if err != nil || served > 1000 {
			t.Fatalf("no request was refused after %d: %v", served, err)
		}
		resp.Body.Close()
		if resp.Header.Get(api.HeaderError) == string(api.CodeRateLimited) {
			if served < 10 {
				t.Errorf("only %d requests were served", served)
			}
			break
		}
	}
	w.want(200, "", "GET", w.link(bob, w.sandbox(bob, ""), "80").URL)
}

func TestARequestInProgressDoesNotUndoAPause(t *testing.T) {
	arrived := make(chan struct{})
	w := newWorld(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hold" {
			close(arrived)
			<-r.Context().Done()
		}
	}, apitest.KeepingFiles(new(storetest.Memory)))
	w.Apply(state.Found{Cluster: "c"})
	link := w.link(w.alice, w.sandbox(w.alice, `,"auto_resume":true`), "80")
	w.want(200, "", "GET", link.URL) // the next request finds a kept connection
	var visitor sync.WaitGroup
	visitor.Go(func() { w.want(502, `"restarted"`, "GET", link.URL+"hold") })
	<-arrived
	if w.want(200, "paused", "POST", w.URL+"/v2/tasks/t1/pause", w.alice...); t.Failed() {
		w.Handler.Detach()
	}
	visitor.Wait()
	if w.Snapshot().Task("t1").Paused == nil {
		t.Error("the sandbox is not paused")
	}
}
