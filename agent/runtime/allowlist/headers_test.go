package allowlist

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"ecs/agent/runtime/allowlist/authority"
	"ecs/internal/task"
)

// site is a test HTTPS server that receives the agent's connections to all addresses. It presents a valid certificate
// for every name, except that subdomains of wild.test get a certificate for the wrong name.
type site struct {
	*http.ServeMux
	ca []byte

	mu   sync.Mutex
	seen []string // seen has an entry "SERVERNAME HOST TARGET AUTHORIZATION" for each request.
}

func (w *world) site(protocols ...string) *site {
	ca := must(authority.New([]byte("the public authority")))
	s := &site{ServeMux: http.NewServeMux(), ca: ca.PEM()}
	w.service.cfg.Roots = authority.LoadRoots(s.ca)
	s.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Proto, r.Header["Authorization"]) })
	server := &http.Server{ErrorLog: discardLog, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		s.seen = append(s.seen, fmt.Sprint(r.TLS.ServerName, " ", r.Host, " ", r.RequestURI, " ", r.Header["Authorization"]))
		s.mu.Unlock()
		s.ServeHTTP(w, r)
	})}
	l := tls.NewListener(w.server, &tls.Config{NextProtos: protocols, GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return ca.For(strings.Replace(h.ServerName, "wild.test", "wrong.test", 1))
	}})
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	w.t.Cleanup(func() { server.Close(); serving.Wait() })
	return s
}

func (s *site) wantSeen(t *testing.T, want ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.seen, want) {
		t.Errorf("the server saw %q, want %q", s.seen, want)
	}
	s.seen = nil
}

func bearer(token string, hosts ...string) *task.Headers {
	h := &task.Headers{Key: []byte("key"), Sum: []byte(token), ByHost: map[string]task.HostHeaders{}}
	for _, host := range hosts {
		h.ByHost[host] = task.HostHeaders{Values: map[string]string{"Authorization": token}}
	}
	return h
}

// signedIn is a fake container whose task has secret headers. roots holds the certificates from Proxy.Trust, which the
// task's programs trust.
type signedIn struct {
	*box
	roots *x509.CertPool
}

func (w *world) signedIn(h *task.Headers, allowed ...string) signedIn {
	b := signedIn{&box{w: w, ns: newNamespace(w.t), saved: State{Allowed: allowed, AddsHeaders: true}}, x509.NewCertPool()}
	must(inside(b.ns, func() (any, error) { return nil, redirect() }))
	b.start()
	must(0, b.SetHeaders(h))
	own, roots, err := b.Trust()
	b.roots.AppendCertsFromPEM(must(slices.Concat(own, roots), err))
	return b
}

// client returns an HTTP client that always connects to the given address, whatever host a URL names.
func (b signedIn) client(address string) *http.Client {
	transport := &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: b.roots},
		DialContext: func(context.Context, string, string) (net.Conn, error) { return b.tryDial("tcp4", address) }}
	b.w.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: patience}
}

// answer returns the status and the body of a response, or the error.
func answer(r *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return strings.TrimSuffix(fmt.Sprint(r.StatusCode, " ", string(body), " ", err), " <nil>")
}

func wantIn(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("got %.300q, want %q in it", got, want)
	}
}

// send opens a TLS connection with the given server name, writes text, and returns the response.
func (b signedIn) send(name, text string) string {
	conn := tls.Client(b.dial(web), &tls.Config{ServerName: name, RootCAs: b.roots})
	defer conn.Close()
	if _, err := io.WriteString(conn, text); err != nil {
		return err.Error()
	}
	return answer(http.ReadResponse(bufio.NewReader(conn), nil))
}

const web = "203.0.113.1:443"

func eachProtocol(t *testing.T, test func(t *testing.T, w *world, s *site, proto string)) {
	for proto, offered := range map[string][]string{"HTTP/1.1": nil, "HTTP/2.0": {"h2", "http/1.1"}} {
		t.Run(proto, func(t *testing.T) {
			w := newWorld(t)
			test(t, w, w.site(offered...), proto)
		})
	}
}

func TestOnlyItsHostGetsTheSecret(t *testing.T) {
	eachProtocol(t, func(t *testing.T, w *world, s *site, proto string) {
		s.Handle("/away", http.RedirectHandler("https://other.test/there", http.StatusTemporaryRedirect))
		for _, allowed := range [][]string{{"good.test", "other.test"}, {"*"}} {
			c := w.signedIn(bearer("token", "good.test"), allowed...).client(web)
			own := must(http.NewRequest("GET", "https://good.test/", nil))
			own.Header["Authorization"] = []string{"placeholder", "another"}
			got, err := c.Do(own)
			wantIn(t, must(got, err).Proto+" "+answer(got, err), proto+" 200 "+proto+"[token]")
			wantIn(t, answer(c.Get("https://good.test/away")), "200 "+proto+"[]")
			own.Host = "other.test"
			wantIn(t, answer(c.Do(own)), "421 ECS has refused")
			fronted := must(http.NewRequest("GET", "https://other.test/", nil))
			fronted.Host = "good.test"
			wantIn(t, answer(c.Do(fronted)), "[]")
			s.wantSeen(t, "good.test good.test / [token]", "good.test good.test /away [token]", "other.test other.test /there []", "other.test good.test / []")
		}
	})
}

func TestNoRequestChoosesAnotherHost(t *testing.T) {
	w := newWorld(t)
	s, b := w.site(), w.signedIn(bearer("token", "good.test"), "*")
	for _, c := range []struct{ head, want, target string }{
		{"GET https://other.test/ HTTP/1.1\r\nHost: good.test", "421", ""},
		{"GET / HTTP/1.1\r\nHost: good.test\r\nHost: other.test", "400", ""},
		{"GET / HTTP/1.1\r\nHost: good.test:8443", "421", ""},
		{"GET / HTTP/1.1\r\nHost: good.test.other.test", "421", ""},
		{"GET / HTTP/1.0", "421", ""},
		{"TRACE / HTTP/1.1\r\nHost: good.test", "405", ""},
		{"trace / HTTP/1.1\r\nHost: good.test", "405", ""},
		{"CONNECT good.test:443 HTTP/1.1\r\nHost: good.test", "405", ""},
		{"GET x:https://other.test/ HTTP/1.1\r\nHost: good.test", "200", "/"},
		{"GET https://user@good.test/a HTTP/1.1\r\nHost: other.test", "200", "/a"},
		{"GET /a|b%2Fc?d;e=%zz HTTP/1.1\r\nHost: GOOD.test.:443\r\nConnection: Authorization", "200", "/a|b%2Fc?d;e=%zz"},
	} {
		t.Log(c.head)
		if wantIn(t, b.send("good.test", c.head+"\r\n\r\n"), c.want+" "); c.target == "" {
			s.wantSeen(t)
		} else {
			s.wantSeen(t, "good.test good.test "+c.target+" [token]")
		}
	}
}

func TestTheAgentChoosesTheAddressAndVerifiesTheServer(t *testing.T) {
	w := newWorld(t)
	s := w.site("h2")
	wantIn(t, answer(w.signedIn(bearer("token", "good.test"), "*").client("203.0.113.66:443").Get("https://good.test/")), "[token]")
	w.wantDials(web)
	s.wantSeen(t, "good.test good.test / [token]")

	b := w.signedIn(bearer("token", "*.wild.test", "good.test", "metadata.test"), "*.wild.test", "metadata.test")
	wantIn(t, answer(b.client(web).Get("https://a.b.wild.test/")), "502 ECS has got no response from a.b.wild.test: the node could not verify")
	wantIn(t, answer(b.client(web).Get("https://good.test/")), "access denied")
	wantIn(t, answer(b.client(web).Get("https://metadata.test/")), "access denied")
	b.wantRefused("a.b.wild.test bad_certificate", "good.test not_listed", "metadata.test denied_address")
	s.wantSeen(t)
}

func TestAProgramWithoutTheAuthorityIsRecorded(t *testing.T) {
	w := newWorld(t)
	s, b := w.site(), w.signedIn(bearer("token", "good.test"), "good.test")
	b.roots = x509.NewCertPool()
	b.roots.AppendCertsFromPEM(s.ca)
	wantIn(t, b.send("good.test", "GET / HTTP/1.1\r\n"), "unknown authority")
	b.Drain()
	b.wantRefused("good.test not_trusted")
}

func TestChangesHoldOnOpenConnections(t *testing.T) {
	eachProtocol(t, func(t *testing.T, w *world, s *site, _ string) {
		b := w.signedIn(bearer("first", "good.test"), "good.test", "other.test")
		c := b.client(web)
		wantIn(t, answer(c.Get("https://good.test/")), "[first]")
		must(0, b.SetHeaders(bearer("second", "good.test")))
		wantIn(t, answer(c.Get("https://good.test/")), "[second]")
		w.wantDials(web)

		missing := &task.Headers{Sum: []byte("second"), ByHost: map[string]task.HostHeaders{"good.test": {Missing: "it is gone"}}}
		// Send only the hash of the secret header values (Sum), without the values. The hash matches the values that
		// the agent already has, so the agent must keep using them. A real leader sends only the hash after a restore
		// from a backup, because it then cannot be sure that this agent really runs the attempt.
		must(0, b.SetHeaders(missing))
		wantIn(t, answer(c.Get("https://good.test/")), "[second]")
		missing.Sum = nil
		must(0, b.SetHeaders(missing))
		wantIn(t, answer(c.Get("https://good.test/")), "403 ECS has refused this request: it is gone.")
		b.wantRefused("good.test no_secret")

		passthrough := tls.Client(b.dial(web), &tls.Config{ServerName: "other.test", RootCAs: b.roots})
		must(0, passthrough.Handshake())
		must(0, b.SetHeaders(bearer("third", "other.test")))
		wantIn(t, fmt.Sprint(io.ReadAll(passthrough)), "reset")
		wantIn(t, answer(c.Get("https://other.test/")), "[third]")
		wantIn(t, answer(c.Get("https://good.test/")), "[]")

		must(0, b.SetHosts(1, nil))
		s.seen = nil
		if got := answer(c.Get("https://other.test/")); strings.HasPrefix(got, "200") {
			t.Errorf("got %q from a closed network", got)
		}
		s.wantSeen(t)
	})
}

func TestRequestsWaitForTheHeadersAfterARestart(t *testing.T) {
	w := newWorld(t)
	s, b := w.site(), w.signedIn(bearer("the token", "good.test"), "good.test", "other.test")
	b.Close()
	if saved := fmt.Sprint(b.saved); strings.Contains(saved, "token") || !slices.Equal(b.saved.HeaderHosts, []string{"good.test"}) {
		t.Errorf("saved %s, want only the host", saved)
	}
	b.start()
	waiting := make(chan string)
	go func() { waiting <- answer(b.client(web).Get("https://good.test/")) }()
	wantIn(t, answer(b.client(web).Get("https://other.test/")), "[]")
	s.wantSeen(t, "other.test other.test / []")
	must(0, b.SetHeaders(bearer("new", "good.test")))
	wantIn(t, <-waiting, "[new]")

	b.Close()
	b.start()
	must(0, b.SetHeaders(&task.Headers{ByHost: map[string]task.HostHeaders{"good.test": {Missing: "withheld"}}}))
	wantIn(t, answer(b.client(web).Get("https://good.test/")), "access denied")
	b.wantRefused("good.test no_secret")
}

func TestBodiesFlowInBothDirectionsAtOnce(t *testing.T) {
	eachProtocol(t, func(t *testing.T, w *world, s *site, _ string) {
		s.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).EnableFullDuplex()
			w.Header()["Content-Length"], w.Header()["Trailer"] = r.URL.Query()["length"], r.URL.Query()["trailer"]
			_, _ = io.Copy(&flushingWriter{ResponseWriter: w}, r.Body)
			w.Header().Set("Grpc-Status", "0")
		})
		c := w.signedIn(bearer("token", "good.test"), "good.test").client(web)
		for query, trailer := range map[string]string{"length=8": "", "trailer=Grpc-Status": "0"} {
			body, to := io.Pipe()
			r := must(c.Post("https://good.test/echo?"+query, "", io.MultiReader(strings.NewReader("ping"), body)))
			must(io.ReadFull(r.Body, make([]byte, 4)))
			must(io.WriteString(to, "pong"))
			to.Close()
			if got := answer(r, nil); got != "200 pong" || r.Trailer.Get("Grpc-Status") != trailer {
				t.Errorf("%s: got %q and the trailers %q", query, got, r.Trailer)
			}
		}
	})
}

func TestTheEndOfAResponseIsKept(t *testing.T) {
	w := newWorld(t)
	s, b := w.site(), w.signedIn(bearer("token", "good.test"), "good.test")
	large := strings.Repeat("x", 3<<20)
	s.HandleFunc("/large", func(w http.ResponseWriter, r *http.Request) {
		if fmt.Fprint(w, large); r.URL.RawQuery == "cut" {
			panic(http.ErrAbortHandler)
		}
	})
	s.HandleFunc("/socket", func(w http.ResponseWriter, r *http.Request) {
		conn, from, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		line, _ := from.ReadString('\n')
		fmt.Fprint(conn, line, r.Header["Authorization"])
	})
	if got := b.send("good.test", "GET /large HTTP/1.1\r\nHost: good.test\r\nConnection: close\r\n\r\n"); got != "200 "+large {
		t.Errorf("got %d bytes that end in %q", len(got), got[max(0, len(got)-50):])
	}
	if got := b.send("good.test", "GET /large?cut HTTP/1.1\r\nHost: good.test\r\n\r\n"); strings.HasSuffix(got, "x") {
		t.Error("a response that was cut off looks complete")
	}
	upgrade := must(http.NewRequest("GET", "https://good.test/socket", nil))
	upgrade.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	r := must(b.client(web).Transport.RoundTrip(upgrade))
	must(io.WriteString(r.Body.(io.Writer), "hello\n"))
	wantIn(t, answer(r, nil), "101 hello\n[token]")
}

func TestHandshakesAndStreamsArePaidFor(t *testing.T) {
	w := newWorld(t)
	// The task's limit is one connection, and the program's connection to the proxy takes it. One request still works,
	// because the proxy's first connection to the host and the first HTTP/2 stream are exempt from the limit.
	w.service.pools.connections.perTask = 1
	s, b := w.site("h2"), w.signedIn(bearer("token", "good.test"), "good.test")
	s.HandleFunc("/hold", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	b.dialer.handshakes.SetLimit(1e-3)
	c := b.client(web)
	defer must(c.Get("https://good.test/hold")).Body.Close()
	wantIn(t, answer(c.Get("https://good.test/")), "429 ECS has refused this request: the task has too many")
	if left := int(b.dialer.handshakes.Tokens()); left != handshakeBurst-1 {
		t.Errorf("the task may make %d more handshakes, want %d", left, handshakeBurst-1)
	}
}
