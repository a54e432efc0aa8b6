//go:build full

package hosts

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cgi"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/test/harness/canary"
	"ecs/test/harness/internet"
)

// tokenServer adds paths to all hosts of the internet. Most of them need a secret, and all notice one that has gone astray.
type tokenServer struct {
	in       *internet.Internet
	canaries canary.Set
	large    []byte        // the content of /large
	repos    string        // the directory of the repository /repo
	next     chan struct{} // a request for /next lets /events go on

	mu    sync.Mutex
	leaks []string
}

func serveTokens(t *testing.T, in *internet.Internet, canaries canary.Set) *tokenServer {
	s := &tokenServer{in: in, canaries: canaries, large: make([]byte, 24<<20), repos: t.TempDir(), next: make(chan struct{}, 1)}
	rand.Read(s.large)
	here(t, "env", "-i", "-C", s.repos, "sh", "-c", makeRepository)
	s.handle("/whoami", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, s.caller(r), r.Proto) })
	s.handle("/redirect", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, r.FormValue("to"), http.StatusFound) })
	s.guard("/events", s.events)
	s.guard("/next", func(http.ResponseWriter, *http.Request) { s.next <- struct{}{} })
	s.guard("/duplex", duplex)
	s.guard("/large", func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(s.large))
	})
	s.guard("/sum", func(w http.ResponseWriter, r *http.Request) {
		sum := sha256.New()
		_, _ = io.Copy(sum, r.Body) // the sum shows an error
		fmt.Fprintf(w, "%x\n", sum.Sum(nil))
	})
	s.guard("/repo/", s.git)
	s.guard("/simple/{number}/tea/", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!DOCTYPE html><a href="%s">tea</a>`, wheel)
	})
	s.guard(wheel, serveWheel)
	return s
}

// caller returns "token NUMBER" if a request has the secret of its host as its only credentials, and otherwise "anonymous".
func (s *tokenServer) caller(r *http.Request) string {
	number, ok := strings.CutPrefix(strings.Join(r.Header["Authorization"], ","), "Bearer "+s.canaries["TOKEN"]+"-")
	if user, password, _ := r.BasicAuth(); r.Host == gitHost {
		number, ok = strings.CutPrefix(user+":"+password, basicUser+":"+s.canaries["LOGIN"]+"-")
	}
	if !ok || len(r.Header["Authorization"]) != 1 {
		return "anonymous"
	}
	return "token " + number
}

// meantFor returns the name of the secret that a request may have in its header Authorization, if there is one.
func (s *tokenServer) meantFor(r *http.Request) string {
	at := r.Context().Value(http.LocalAddrContextKey).(net.Addr).String()
	host := strings.ToLower(strings.TrimSuffix(strings.TrimSuffix(r.Host, ":443"), "."))
	if r.TLS == nil || r.TLS.ServerName != host || at != s.in.Addr.String()+":443" || r.Method == http.MethodTrace {
		return ""
	}
	return map[string]string{apiHost: "TOKEN", internet.OnlyHTTP1: "TOKEN", gitHost: "LOGIN"}[host]
}

func (s *tokenServer) handle(pattern string, serve http.HandlerFunc) {
	s.in.Mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		headers := r.Header.Clone()
		headers.Del("Authorization")
		astray := s.canaries.Found(fmt.Append(nil, r.URL, headers))
		for _, name := range s.canaries.Found(fmt.Append(nil, r.Header["Authorization"])) {
			if name != s.meantFor(r) {
				astray = append(astray, name)
			}
		}
		if len(astray) > 0 {
			s.mu.Lock()
			s.leaks = append(s.leaks, fmt.Sprintf("%s %s%s at %v has %s", r.Method, r.Host, r.URL.Path, r.Context().Value(http.LocalAddrContextKey), astray))
			s.mu.Unlock()
		}
		serve(w, r)
	})
}

// guard is handle for a path that needs a secret.
func (s *tokenServer) guard(pattern string, serve http.HandlerFunc) {
	s.handle(pattern, func(w http.ResponseWriter, r *http.Request) {
		caller := s.caller(r)
		if number := r.Header.Get("Expected-Number") + r.PathValue("number"); caller == "anonymous" || number != "" && caller != "token "+number {
			http.Error(w, "refused: "+caller, http.StatusUnauthorized)
			return
		}
		serve(w, r)
	})
}

func (s *tokenServer) takeLeaks() (leaks []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	leaks, s.leaks = s.leaks, nil
	return leaks
}

// events sends a line with the request's body, and a second line only after a request for /next. With ?sized it announces
// its length, which makes some proxies wait for the rest.
func (s *tokenServer) events(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the first line shows an error
	first, second := fmt.Sprintf("first%s\n", body), "second\n"
	if r.URL.Query().Has("sized") {
		w.Header().Set("Content-Length", fmt.Sprint(len(first+second)))
	} else {
		w.Header().Set("Content-Type", "text/event-stream")
	}
	fmt.Fprint(w, first)
	_ = http.NewResponseController(w).Flush() // an error also ends the context
	select {
	case <-s.next:
		fmt.Fprint(w, second)
	case <-r.Context().Done():
	}
}

// duplex answers each line while the request is still open, and ends with a trailer, as a stream of gRPC does.
func duplex(w http.ResponseWriter, r *http.Request) {
	for lines := bufio.NewScanner(r.Body); lines.Scan(); {
		fmt.Fprintln(w, "got", lines.Text())
		_ = http.NewResponseController(w).Flush() // an error also ends the body
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0 with te "+r.Header.Get("Te"))
}

func (s *tokenServer) git(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)                                                                            // git would notice an error
	r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil // CGI needs the length
	backend := cgi.Handler{Path: "/usr/bin/git", Args: []string{"http-backend"},
		Env: []string{"GIT_PROJECT_ROOT=" + s.repos, "GIT_HTTP_EXPORT_ALL=1", "REMOTE_USER=" + basicUser}}
	backend.ServeHTTP(w, r)
}
