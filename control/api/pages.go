package api

import (
	"net/http"
	"strings"

	"github.com/julienschmidt/httprouter"

	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

const (
	// PagesPath is the path of the dashboard.
	PagesPath = "/ui/"
	// AssetsPath is the path of its static files. They need no authentication and contain
	// nothing about the cluster.
	AssetsPath = PagesPath + "assets/"
)

// Pages serves everything below PagesPath. It reads and changes data only through Visit, which calls
// this API with the rights of the signed-in key.
type Pages func(w http.ResponseWriter, r *http.Request, v *Visit)

// pageHandler passes the requests for the dashboard to Pages.
type pageHandler struct {
	render   Pages
	router   http.Handler // the routes of the API, without authentication and limits
	gate     *gate
	sessions *sessions
	links    *linkHandler
	problems *problemWriter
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

// signedIn reports whether the visitor is still signed in. The session may have expired or
// the key may have been revoked since the request came.
func (v *Visit) signedIn() bool {
	who, ok := v.h.sessions.visitor(v.r)
	return ok && who.Key == v.who.Key
}

// Lapsed reports whether the browser sent a session that is no longer valid.
func (v *Visit) Lapsed() bool { return v.who.Key == "" && hasSession(v.r) }

// CID returns the request's correlation id.
func (v *Visit) CID() string { return telemetry.CID(v.r.Context()) }

// SignIn starts a session if the secret is correct. The error is an *api.Problem.
func (v *Visit) SignIn(key, secret string) error {
	removeReadDeadline(v.w) // the check of the secret may take longer than the read timeout
	return v.begin(v.h.gate.authenticate(v.r, key, secret, true))
}

// SignInByLink starts a session with the secret of a link, and uses that up. The error is an *api.Problem.
func (v *Visit) SignInByLink(secret string) error {
	removeReadDeadline(v.w)
	return v.begin(v.h.links.redeem(v.r.Context(), secret))
}

// begin starts a session, unless the check of the visitor has failed with err.
func (v *Visit) begin(who access.Principal, err error) error {
	if err == nil {
		v.who = who
		x := exchangeOf(v.r)
		x.principal, x.owner = who, who.Owner
		err = v.h.sessions.begin(v.w, v.r, who.Key)
	}
	if err == nil {
		return nil
	}
	p, _ := v.h.problems.describe(v.r, err)
	return p
}

// SignOut ends the session in this browser.
func (v *Visit) SignOut() { endSession(v.w, v.r) }
