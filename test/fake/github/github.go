// Package github is a fake of the part of GitHub's REST API that publishes releases, for one repository.
// It follows https://docs.github.com/en/rest/releases.
//
// The server acts as the proxy of gh. It therefore gets every request of gh, and fails the test on one for another host.
package github

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"
)

const (
	// Repository is the name of the only repository.
	Repository = "acme/ecs"
	// Token may read and write it.
	Token = "test-token"
	// Home is its web page.
	Home = "http://" + host + "/" + Repository

	// gh speaks plain HTTP with this host, and treats its subdomains like those of github.com.
	host        = "github.localhost"
	api         = "api." + host + "/repos/" + Repository
	uploads     = "uploads." + host + "/repos/" + Repository
	storageHost = "storage.invalid"
	// pageSize is much less than GitHub's, so that short lists also have several pages.
	pageSize = 3
)

// State is what GitHub stores about the repository.
type State struct {
	Tags     map[string]string // commits by the names of their tags
	Releases []*Release        // the oldest first
	Latest   string            // the tag of the release that is marked as the latest

	// Fault is called before each request, and may change the state. If it returns true, the response is a 502.
	// An upload then leaves an empty asset, and any other request takes effect although the client sees a failure.
	Fault func(*State, *http.Request) bool
}

// Server is a running fake.
type Server struct {
	url string

	mu     sync.Mutex // held during each request
	state  State
	lastID int
}

// Start starts a server on loopback, until the test ends.
func Start(t *testing.T) *Server {
	s := &Server{state: State{Tags: map[string]string{}}}
	routes := s.routes()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch _, pattern := routes.Handler(r); {
		case pattern == "":
			t.Errorf("the fake of GitHub got the unknown request %s %s", r.Method, r.URL)
			fail(w, http.StatusNotFound, "Not Found")
		case r.Host != storageHost && r.Header.Get("Authorization") != "token "+Token:
			fail(w, http.StatusUnauthorized, "Bad credentials")
		case s.state.Fault != nil && s.state.Fault(&s.state, r):
			routes.ServeHTTP(httptest.NewRecorder(), r)
			if r.URL.Query().Has("name") {
				s.emptyLastAsset()
			}
			fail(w, http.StatusBadGateway, "Bad Gateway")
		default:
			routes.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

// Env returns the variables that make gh use this server, and turn off its update checks and telemetry.
func (s *Server) Env() []string {
	return []string{
		"GH_HOST=" + host, "HTTP_PROXY=" + s.url, "HTTPS_PROXY=" + s.url, "NO_PROXY=", "no_proxy=",
		"GH_NO_UPDATE_NOTIFIER=1", "GH_NO_EXTENSION_UPDATE_NOTIFIER=1", "GH_TELEMETRY=false", "DO_NOT_TRACK=1",
	}
}

// With lets a function read or change the state.
func (s *Server) With(use func(*State)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use(&s.state)
}

func (s *Server) routes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+api, func(w http.ResponseWriter, _ *http.Request) {
		respond(w, http.StatusOK, map[string]string{"html_url": Home})
	})
	mux.HandleFunc("GET "+api+"/commits/tags/{tag}", s.getCommit)
	mux.HandleFunc("GET "+api+"/releases", s.listReleases)
	mux.HandleFunc("POST "+api+"/releases", s.createRelease)
	mux.HandleFunc("PATCH "+api+"/releases/{id}", s.onRelease(s.updateRelease))
	mux.HandleFunc("DELETE "+api+"/releases/{id}", s.onRelease(s.deleteRelease))
	mux.HandleFunc("POST "+uploads+"/releases/{id}/assets", s.onRelease(s.uploadAsset))
	mux.HandleFunc("DELETE "+api+"/releases/assets/{id}", s.onAsset(deleteAsset))
	// ServeMux cannot tell releases/ID/assets from releases/assets/ID.
	mux.HandleFunc("GET "+api+"/releases/{id}/{asset}", func(w http.ResponseWriter, r *http.Request) {
		if r.PathValue("id") == "assets" {
			r.SetPathValue("id", r.PathValue("asset"))
			s.onAsset(getAsset)(w, r)
		} else {
			s.onRelease(listAssets)(w, r)
		}
	})
	mux.HandleFunc("GET "+storageHost+"/{id}", s.onAsset(getContent))
	return mux
}

func (s *Server) getCommit(w http.ResponseWriter, r *http.Request) {
	commit, found := s.state.Tags[r.PathValue("tag")]
	if !found {
		fail(w, http.StatusUnprocessableEntity, "No commit found")
		return
	}
	respond(w, http.StatusOK, map[string]string{"sha": commit})
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client reports a broken response
}

func fail(w http.ResponseWriter, status int, message string) {
	respond(w, status, map[string]string{"message": message})
}

// respondWithPage sends the requested page of a list, and a link to the next one.
func respondWithPage[T any](w http.ResponseWriter, r *http.Request, all []T) {
	page, _ := strconv.Atoi(r.URL.Query().Get("page")) // the default is the first
	page = max(page, 1)
	from, to := min((page-1)*pageSize, len(all)), min(page*pageSize, len(all))
	if to < len(all) {
		w.Header().Set("Link", fmt.Sprintf(`<http://%s%s?page=%d>; rel="next"`, r.Host, r.URL.Path, page+1))
	}
	respond(w, http.StatusOK, append([]T{}, all[from:to]...))
}

func (s *Server) listReleases(w http.ResponseWriter, r *http.Request) {
	newestFirst := slices.Clone(s.state.Releases)
	slices.Reverse(newestFirst)
	respondWithPage(w, r, newestFirst)
}
