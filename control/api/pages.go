package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/julienschmidt/httprouter"

	"ecs/control/api/limit"
	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// PagesPath is the path of the dashboard.
	PagesPath = "/ui/"
	// AssetsPath is the path of its static files. They need no authentication and contain
	// nothing about the cluster.
	AssetsPath = PagesPath + "assets/"
)

// Pages serves everything below PagesPath. It reads data only through Visit, which calls
// this API with the rights of the signed-in key.
type Pages func(w http.ResponseWriter, r *http.Request, v *Visit)

// pageHandler passes the requests for the dashboard to Pages.
type pageHandler struct {
	render   Pages
	router   http.Handler // the routes of the API, without authentication and limits
	gate     *gate
	sessions *sessions
	callers  *limit.Callers
	problems *problemWriter
	state    Reader
}

func (h *pageHandler) addRoutes(router *httprouter.Router) {
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPost} {
		router.Handle(method, PagesPath+"*page", h.serve)
	}
}

func (h *pageHandler) serve(w http.ResponseWriter, r *http.Request, _ httprouter.Params) {
	x := exchangeOf(r)
	x.route = PagesPath
	if !strings.HasPrefix(r.URL.Path, AssetsPath) {
		// Caches must keep a separate copy for each visitor.
		w.Header().Set("Vary", "Cookie")
	}
	h.render(w, r, &Visit{h: h, w: w, r: r, who: x.principal})
}

// refuse has the dashboard show why a request was refused.
func (h *pageHandler) refuse(w http.ResponseWriter, r *http.Request, err error) {
	v := &Visit{h: h, w: w, r: r, who: exchangeOf(r).principal}
	v.refused, _ = h.problems.describe(r, err)
	h.render(w, r, v)
}

// Visit is one request for a page. It is not safe for concurrent use.
type Visit struct {
	h   *pageHandler
	w   http.ResponseWriter
	r   *http.Request
	who access.Principal

	refused *api.Problem
}

// Refused returns the reason why a limit refuses this request, or nil.
func (v *Visit) Refused() *api.Problem { return v.refused }

// Holder returns the signed-in key and its role. ok is false if nobody is signed in.
func (v *Visit) Holder() (key string, role access.Role, ok bool) {
	return v.who.Key, v.who.Role, v.who.Key != ""
}

// Owner returns the owner of the signed-in key's tasks: the key or its team.
func (v *Visit) Owner() string { return v.who.Owner }

// Counts reports whether the visitor is still signed in. The session may have expired or
// the key may have been revoked since the request came.
func (v *Visit) Counts() bool {
	who, ok := v.h.sessions.visitor(v.r)
	return ok && who.Key == v.who.Key
}

// Lapsed reports whether the browser sent a session that is no longer valid.
func (v *Visit) Lapsed() bool { return v.who.Key == "" && hasSession(v.r) }

// Pace waits until the rate limit of the signed-in key allows another request, and counts
// one. So a page that updates itself costs as much as one that is reloaded. It returns
// false if ctx has ended.
func (v *Visit) Pace(ctx context.Context) bool {
	for {
		err := v.h.callers.CountAgain(v.who, time.Now())
		var excess *limit.Excess
		if !errors.As(err, &excess) {
			return err == nil
		}
		if wait.Sleep(ctx, excess.RetryAfter) != nil {
			return false
		}
	}
}

// CID returns the request's correlation id.
func (v *Visit) CID() string { return telemetry.CID(v.r.Context()) }

// SignIn starts a session if the secret is correct. The error is an *api.Problem.
func (v *Visit) SignIn(key, secret string) error {
	removeReadDeadline(v.w) // the check of the secret may take longer than the read timeout
	who, err := v.h.gate.authenticate(v.r, key, secret, true)
	if err == nil {
		v.who = who
		x := exchangeOf(v.r)
		x.principal, x.owner = who, who.Owner
		err = v.h.sessions.begin(v.w, v.r, key)
	}
	if err == nil {
		return nil
	}
	p, _ := v.h.problems.describe(v.r, err)
	return p
}

// SignOut ends the session in this browser.
func (v *Visit) SignOut() { endSession(v.w, v.r) }

// Changed returns channels that are closed when any task or node changes. The change may
// concern a task that the visitor may not see.
func (v *Visit) Changed() (tasks, nodes <-chan struct{}) {
	sn := v.h.state.Snapshot()
	return sn.Watch(), sn.WatchNodes()
}

// Ask reads a JSON document from this API with the rights of the signed-in key. If the
// API refuses, the error is an *api.Problem.
func (v *Visit) Ask(target string, into any) error {
	k := &bufferedAnswer{header: make(http.Header)}
	if err := v.get(k, target); err != nil {
		return err
	}
	if k.status != http.StatusOK {
		return k.problem()
	}
	if err := json.Unmarshal(k.body.Bytes(), into); err != nil {
		return fmt.Errorf("read the answer of %s: %w", target, err)
	}
	return nil
}

// Pass sends the API's answer to the visitor, for as long as the session is valid. If the
// API refuses, the error is an *api.Problem, and nothing has been sent.
func (v *Visit) Pass(target string) error {
	p := &forwarder{ResponseWriter: v.w, visit: v}
	if err := v.get(p, target); err != nil {
		return err
	}
	if p.refused != nil {
		return p.refused.problem()
	}
	return nil
}

// get sends a request with the visitor's key to this node's own router, which checks the
// role as for every request.
func (v *Visit) get(w http.ResponseWriter, target string) error {
	x := &exchange{start: exchangeOf(v.r).start, owner: v.who.Owner, principal: v.who}
	r, err := http.NewRequestWithContext(context.WithValue(v.r.Context(), exchangeKey{}, x), http.MethodGet, target, nil)
	if err != nil {
		return fmt.Errorf("ask %s: %w", target, err)
	}
	r.RemoteAddr, r.Proto, r.ProtoMajor, r.ProtoMinor = v.r.RemoteAddr, v.r.Proto, v.r.ProtoMajor, v.r.ProtoMinor
	for _, name := range []string{api.HeaderLastEventID, "Range", "If-Range"} {
		if value := v.r.Header.Get(name); value != "" {
			r.Header.Set(name, value)
		}
	}
	v.h.router.ServeHTTP(w, r)
	if x.code != "" {
		exchangeOf(v.r).code = x.code // for the audit record
	}
	return nil
}

// bufferedAnswer buffers an answer of the API. JSON documents of the API are limited in
// size, so this is, too.
type bufferedAnswer struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (k *bufferedAnswer) Header() http.Header { return k.header }

func (k *bufferedAnswer) WriteHeader(status int) {
	if k.status == 0 {
		k.status = status
	}
}

func (k *bufferedAnswer) Write(p []byte) (int, error) {
	k.WriteHeader(http.StatusOK)
	return k.body.Write(p)
}

func (k *bufferedAnswer) problem() error {
	p := new(api.Problem)
	if err := json.Unmarshal(k.body.Bytes(), p); err != nil {
		return fmt.Errorf("read a problem of status %d: %w", k.status, err)
	}
	if seconds, err := strconv.Atoi(k.header.Get("Retry-After")); err == nil {
		p.RetryAfter = time.Duration(seconds) * time.Second
	}
	return p
}

// forwarder forwards an answer to the visitor, but buffers it if it is an error.
type forwarder struct {
	http.ResponseWriter
	visit   *Visit
	begun   bool
	refused *bufferedAnswer
}

func (p *forwarder) WriteHeader(status int) {
	if p.begun || p.refused != nil {
		return
	}
	if status >= http.StatusBadRequest {
		p.refused = &bufferedAnswer{header: p.Header().Clone(), status: status}
		for _, name := range []string{"Content-Type", "Content-Length", "Retry-After"} {
			p.Header().Del(name)
		}
		return
	}
	p.begun = true
	p.ResponseWriter.WriteHeader(status)
}

// Write aborts the answer if the visitor is no longer signed in. Event streams send
// something every 15 s, so they end within that time.
func (p *forwarder) Write(b []byte) (int, error) {
	if p.refused != nil {
		return p.refused.Write(b)
	}
	p.WriteHeader(http.StatusOK)
	if !p.visit.Counts() {
		panic(http.ErrAbortHandler)
	}
	return p.ResponseWriter.Write(b)
}

// Unwrap gives http.ResponseController access to the connection.
func (p *forwarder) Unwrap() http.ResponseWriter { return p.ResponseWriter }
