// Package registry is a replacement for Docker Hub and other registries in tests.
//
// It implements the registry protocol (v2) with an in-memory store. It can require tokens
// like Docker Hub, hide missing or private images behind 401 or 403, and simulate faults.
// A real engine can pull from it if it listens on a loopback address, for which engines
// do not require TLS.
//
// It is safe for concurrent use and only for tests.
package registry

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
)

// Registry is an http.Handler. Without RequireTokens it is open to everyone and returns
// 404 (MANIFEST_UNKNOWN or NAME_UNKNOWN) for missing images.
type Registry struct {
	store http.Handler // the protocol and the data

	mu struct {
		sync.Mutex
		tokens   bool
		hideAs   int                 // 0: missing repositories are reported as such
		users    map[string]string   // name to password
		private  map[string][]string // repository to the users who may pull
		repos    map[string]bool
		granted  map[string]string // token to user, "" for anonymous
		faults   map[string]*fault // by repository, "" for all
		requests []string
	}
	serial uint64 // under mu: makes tokens distinct
}

// New returns an empty registry. It does not listen yet.
func New() *Registry {
	r := &Registry{store: registry.New(registry.Logger(log.New(io.Discard, "", 0)))}
	r.mu.users = map[string]string{}
	r.mu.private = map[string][]string{}
	r.mu.repos = map[string]bool{}
	r.mu.granted = map[string]string{}
	r.mu.faults = map[string]*fault{}
	return r
}

// Requests returns all requests so far as "METHOD path", in order.
func (r *Registry) Requests() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.mu.requests)
}

// Count returns the number of requests so far that start with prefix, for example "HEAD
// /v2/team/app/manifests/".
func (r *Registry) Count(prefix string) int {
	n := 0
	for _, req := range r.Requests() {
		if strings.HasPrefix(req, prefix) {
			n++
		}
	}
	return n
}

// ServeHTTP answers one request of the registry protocol or of the token
// endpoint, which is /token.
func (r *Registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.mu.Lock()
	r.mu.requests = append(r.mu.requests, req.Method+" "+req.URL.Path)
	r.mu.Unlock()

	repo := repository(req.URL.Path)
	w, ended := r.misbehave(w, req, repo)
	if ended {
		return
	}
	if req.URL.Path == "/token" {
		r.token(w, req)
		return
	}
	if !r.admit(w, req, repo) {
		return
	}
	manifest := strings.Contains(req.URL.Path, "/manifests/")
	if manifest && req.Method == http.MethodPut {
		r.learn(repo) // with the first push
	}
	if manifest && !r.known(repo) {
		refuse(w, http.StatusNotFound, "NAME_UNKNOWN", "repository name not known to registry")
		return
	}
	if req.Header.Get("Range") != "" && strings.Contains(req.URL.Path, "/blobs/") {
		r.part(w, req)
		return
	}
	r.store.ServeHTTP(w, req)
}

// part answers a request for a range of a blob, with which a client continues after a
// broken connection. The store refuses "bytes=100-".
func (r *Registry) part(w http.ResponseWriter, req *http.Request) {
	whole := req.Clone(req.Context())
	whole.Header.Del("Range")
	got := httptest.NewRecorder()
	r.store.ServeHTTP(got, whole)
	maps.Copy(w.Header(), got.Header())
	if got.Code != http.StatusOK {
		w.WriteHeader(got.Code)
		_, _ = got.Body.WriteTo(w)
		return
	}
	w.Header().Del("Content-Length")
	http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(got.Body.Bytes()))
}

func (r *Registry) known(repo string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.repos[repo]
}

// repository returns "team/app" for "/v2/team/app/manifests/latest", and "" for a path
// without a repository.
func repository(path string) string {
	path, ok := strings.CutPrefix(path, "/v2/")
	if !ok {
		return ""
	}
	for _, kind := range []string{"/manifests/", "/blobs/", "/tags/"} {
		if i := strings.LastIndex(path, kind); i > 0 {
			return path[:i]
		}
	}
	return ""
}

// refuse writes an error in the registry's format.
func refuse(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"errors":[{"code":%q,"message":%q}]}`, code, message)
}

// Server is a listening registry.
type Server struct {
	listener net.Listener
	http     *http.Server
	served   chan error
}

// Listen serves the registry on addr ("127.0.0.1:0" for any free port) until Close.
func (r *Registry) Listen(addr string) (*Server, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for the registry: %w", err)
	}
	s := &Server{
		listener: l,
		http: &http.Server{
			Handler:           r,
			ReadHeaderTimeout: 5 * time.Second,
			ErrorLog:          log.New(io.Discard, "", 0),
		},
		served: make(chan error, 1),
	}
	go func() { s.served <- s.http.Serve(l) }()
	return s, nil
}

// Host returns the registry's name for image references, for example "127.0.0.1:41234".
func (s *Server) Host() string { return s.listener.Addr().String() }

// Close closes all connections, including stalled ones, and waits for the listener.
func (s *Server) Close() error {
	err := s.http.Close()
	if served := <-s.served; !errors.Is(served, http.ErrServerClosed) {
		return errors.Join(err, served)
	}
	return err
}
