//go:build full

package registries_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/internal/wait"
	"ecs/proto/api"
)

// kind says what a request asks for.
type kind string

const (
	pingKind     kind = "ping"
	tokenKind    kind = "token"
	manifestKind kind = "manifest" // or an index
	configKind   kind = "config"
	layerKind    kind = "layer"
)

// access says what a registry demands of its clients.
type access int

const (
	open          access = iota
	anyToken             // a token that everybody gets
	passwordToken        // a token that needs the password
	basic                // the password with every request
)

const (
	repository = "team/app"
	user       = "ann"
	password   = "pass:wörd &=+%" // It has the characters that a header or a form must escape.
	// A hub serves every blob below storagePath without any credentials, like the storage service behind a registry.
	storagePath = "/storage/"
)

// behaviour describes a registry and its image. The zero value is an ordinary open registry.
type behaviour struct {
	name   string
	image  func(*image)    // It changes the image, unless it is nil.
	serve  func(*exchange) // It changes each response, unless it is nil.
	access access
	tls    bool   // The registry has HTTP/2, and a certificate that nobody has signed.
	addr   string // Where the registry listens. The default is a free port of 127.0.0.1.
	only   store  // If it is set, only an engine with that image store pulls the image.
	// unusable means that the other engines cannot start the image, however they get it.
	unusable bool
}

// hub is a running registry with one image. Unlike test/fake/registry, it stores malformed images, and lets a test
// change every response.
type hub struct {
	behaviour
	img    *image
	top    string // the digest that every tag points to
	server *httptest.Server
	// These are further addresses of the same registry.
	otherPort, otherHost string

	mu          sync.Mutex
	first       map[kind]time.Time // when the first request of each kind came
	seen        map[string]int     // the number of requests by method and path
	tokens      map[string]time.Time
	connections int
	history     []string
}

// newHub starts a registry with a new image, which the stage's agents and engine can reach.
func (s *stage) newHub(t *testing.T, b behaviour) *hub {
	t.Helper()
	h := &hub{behaviour: b, img: newImage(s.program)}
	h.first = map[kind]time.Time{}
	h.seen = map[string]int{}
	h.tokens = map[string]time.Time{}
	if b.image != nil {
		b.image(h.img)
	}
	h.top = h.img.store()["digest"].(string)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the registry's last requests:\n%s", strings.Join(h.history[max(0, len(h.history)-25):], "\n"))
		}
	})
	h.otherPort = h.listen(t, "127.0.0.1:0").Listener.Addr().String()
	h.otherHost = h.listen(t, "127.0.0.2:0").Listener.Addr().String()
	h.server = h.listen(t, cmp.Or(b.addr, "127.0.0.1:0"))
	h.addr = h.server.Listener.Addr().String()
	for _, addr := range []string{h.addr, h.otherPort, h.otherHost} {
		s.engine.Reach(t, addr)
	}
	return h
}

// usedAddresses has the addresses of all hubs so far.
var usedAddresses sync.Map

// listenAnew never lets the kernel choose an address twice, because agents keep an earlier hub's image under its name.
func listenAnew(t *testing.T, addr string) net.Listener {
	t.Helper()
	for {
		listener, err := net.Listen("tcp", addr)
		must(t, err)
		if _, used := usedAddresses.LoadOrStore(listener.Addr().String(), true); !used || !strings.HasSuffix(addr, ":0") {
			return listener
		}
		must(t, listener.Close())
	}
}

func (h *hub) listen(t *testing.T, addr string) *httptest.Server {
	t.Helper()
	server := &httptest.Server{Listener: listenAnew(t, addr), EnableHTTP2: h.tls, Config: &http.Server{
		Handler:     h,
		ErrorLog:    log.New(io.Discard, "", 0),
		BaseContext: func(net.Listener) context.Context { return t.Context() },
		ConnState:   h.countConnection,
	}}
	if h.tls {
		server.StartTLS()
	} else {
		server.Start()
	}
	t.Cleanup(server.Close)
	return server
}

func (h *hub) countConnection(_ net.Conn, state http.ConnState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if state == http.StateNew {
		h.connections++
	}
}

// request returns a task that runs the image, with credentials if the registry needs them.
func (h *hub) request() api.TaskRequest {
	req := request(h.addr + "/" + repository + ":1")
	if h.access == passwordToken || h.access == basic {
		req.RegistryAuth = &api.RegistryAuth{Username: user, Password: password}
	}
	return req
}

// counts returns how many requests, tokens and connections there have been.
func (h *hub) counts() (requests, tokens, connections int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.history), len(h.tokens), h.connections
}

// exchange is a request, with the response that an ordinary registry would send.
type exchange struct {
	*http.Request
	hub      *hub
	kind     kind
	first    bool          // No earlier request had this method and path.
	elapsed  time.Duration // since the first request of this kind
	tokenAge time.Duration // of the request's token

	status int
	header http.Header
	body   []byte
	// send writes the body, unless it is nil. Content-Length has the size of the whole body, unless the header has
	// that key already.
	send func(http.ResponseWriter)
}

func (h *hub) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := &exchange{Request: r, hub: h, status: http.StatusOK, header: w.Header()}
	h.prepare(x)
	defer h.record(x)
	if h.serve != nil {
		h.serve(x)
	}
	if _, set := x.header["Content-Length"]; !set {
		x.header.Set("Content-Length", strconv.Itoa(len(x.body)))
	}
	w.WriteHeader(x.status)
	if x.send != nil {
		x.send(w)
		return
	}
	http.NewResponseController(w).Flush() // Otherwise net/http would add the headers that a test has removed.
	w.Write(x.body)
}

func (h *hub) record(x *exchange) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now().Format("04:05.000")
	line := fmt.Sprintf("%s %s %s %.40s %s: %d", now, x.Method, x.kind, x.URL.Path, x.Header.Get("Range"), x.status)
	h.history = append(h.history, line)
}

// prepare fills in the ordinary response.
func (h *hub) prepare(x *exchange) {
	h.mu.Lock()
	defer h.mu.Unlock()
	digest := path.Base(x.URL.Path)
	if strings.Contains(x.URL.Path, "/manifests/") && !strings.HasPrefix(digest, "sha256:") {
		digest = h.top
	}
	found, exists := h.img.objects[digest]
	switch {
	case x.URL.Path == "/v2/":
		x.kind = pingKind
	case strings.HasSuffix(x.URL.Path, "/token"):
		x.kind = tokenKind
	default:
		x.kind = found.kind
	}
	if h.first[x.kind].IsZero() {
		h.first[x.kind] = time.Now()
	}
	x.elapsed = time.Since(h.first[x.kind])
	x.header.Set("Docker-Distribution-Api-Version", "registry/2.0")
	if x.kind != tokenKind && !h.admits(x) {
		x.challenge()
		return
	}
	h.seen[x.Method+x.URL.Path]++
	x.first = h.seen[x.Method+x.URL.Path] == 1
	switch {
	case x.kind == tokenKind:
		h.issueToken(x)
	case x.kind == pingKind:
		x.json(fields{})
	case !exists:
		x.fail(http.StatusNotFound)
	default:
		x.content(digest, found)
	}
}

func (h *hub) admits(x *exchange) bool {
	switch {
	case h.access == open, strings.HasPrefix(x.URL.Path, storagePath):
		return true
	case h.access == basic:
		name, secret, _ := x.BasicAuth()
		return name == user && secret == password
	}
	issued, valid := h.tokens[strings.TrimRight(strings.TrimPrefix(x.Header.Get("Authorization"), "Bearer "), "=")]
	if valid {
		x.tokenAge = time.Since(issued)
	}
	return valid
}

// issueToken takes the credentials from the header, or from a form as in OAuth 2.
func (h *hub) issueToken(x *exchange) {
	name, secret, _ := x.BasicAuth()
	if x.Method == http.MethodPost {
		name, secret = x.PostFormValue("username"), x.PostFormValue("password")
	}
	if h.access == passwordToken && (name != user || secret != password) {
		x.fail(http.StatusUnauthorized)
		return
	}
	token := rand.Text()
	h.tokens[token] = time.Now()
	x.json(fields{"token": token, "access_token": token, "expires_in": 300})
}

func (x *exchange) content(digest string, found object) {
	x.header.Set("Docker-Content-Digest", digest)
	x.header.Set("Content-Type", "application/octet-stream")
	if found.kind == manifestKind {
		x.header.Set("Content-Type", found.mediaType)
	}
	x.body = found.content
	if x.Header.Get("Range") == "" {
		return
	}
	part := httptest.NewRecorder()
	http.ServeContent(part, x.Request, "", time.Time{}, bytes.NewReader(found.content))
	x.status, x.body = part.Code, part.Body.Bytes()
	x.header.Set("Content-Range", part.Header().Get("Content-Range"))
}

func (x *exchange) json(document fields) {
	x.header.Set("Content-Type", "application/json")
	x.body = compact(document)
}

// fail replaces the response by an error.
func (x *exchange) fail(status int) {
	codes := map[int]string{401: "UNAUTHORIZED", 403: "DENIED", 404: "BLOB_UNKNOWN", 429: "TOOMANYREQUESTS"}
	if strings.Contains(x.URL.Path, "/manifests/") {
		codes[404] = "MANIFEST_UNKNOWN"
	}
	x.replace(status)
	x.json(fields{"errors": []fields{{"code": cmp.Or(codes[status], "UNKNOWN"), "message": http.StatusText(status)}}})
}

// replace discards the registry's response, and sends one with the given status and no body instead.
func (x *exchange) replace(status int) {
	x.status, x.body = status, nil
	for _, name := range []string{"Docker-Content-Digest", "Content-Range", "Content-Type", "Www-Authenticate"} {
		x.header.Del(name)
	}
}

// challenge replaces the response by a demand for credentials.
func (x *exchange) challenge() {
	x.fail(http.StatusUnauthorized)
	demand := `Bearer realm="` + x.url(x.Host, "/token") + `",service="hub"`
	switch {
	case x.hub.access == basic:
		demand = `Basic realm="hub"`
	case x.kind != pingKind:
		demand += `,scope="repository:` + repository + `:pull"`
	}
	x.header.Set("Www-Authenticate", demand)
}

// page replaces the response by a web page with the status 200.
func (x *exchange) page() {
	x.replace(http.StatusOK)
	x.header.Set("Content-Type", "text/html")
	x.body = []byte("<!DOCTYPE html><html><body>We are down for maintenance.</body></html>")
}

func (x *exchange) redirect(status int, location string) {
	x.replace(status)
	x.header.Set("Location", location)
}

func (x *exchange) url(host, path string) string {
	if x.TLS != nil {
		return "https://" + host + path
	}
	return "http://" + host + path
}

// delay waits, unless the client leaves first.
func (x *exchange) delay(d time.Duration) { _ = wait.Sleep(x.Context(), d) }

// halfway calls then after half of the body has been sent.
func (x *exchange) halfway(then func()) {
	x.send = func(w http.ResponseWriter) {
		w.Write(x.body[:len(x.body)/2])
		http.NewResponseController(w).Flush()
		then()
		w.Write(x.body[len(x.body)/2:])
	}
}

// hangUp closes the connection of the request that is being served.
func hangUp() { panic(http.ErrAbortHandler) }
