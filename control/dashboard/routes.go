package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"ecs/proto/api"
)

// maxForm is the maximum size of a form in bytes.
const maxForm = 256 << 10

// routes has the pages and actions by method and path. * stands for the id of a task, batch or node.
var routes = map[string]func(*request) error{
	"GET sign-in":   signInPage,
	"POST sign-in":  submitSignIn,
	"POST sign-out": signOut,

	"GET ":        overviewPage,
	"GET cluster": clusterPage,
	"GET logs":    logsPage,
	"GET run":     runPage,
	"POST run":    submitRun,

	"GET usage":      usagePage,
	"GET usage.csv":  downloadUsage("csv"),
	"GET usage.json": downloadUsage("json"),

	"GET tasks":           tasksPage,
	"GET tasks/*":         taskPage,
	"GET tasks/*/output":  downloadStream,
	"GET tasks/*/outputs": downloadArchive,
	"GET tasks/*/file":    downloadFile,
	"POST tasks/*/stop":   action("tasks", "cancel"),
	"POST tasks/*/rerun":  rerun,

	"GET batches":           batchesPage,
	"GET batches/*":         batchPage,
	"POST batches/*/cancel": action("batches", "cancel"),
	"POST batches/*/retry":  action("batches", "retry"),

	"GET nodes":            nodesPage,
	"GET nodes/*":          nodePage,
	"POST nodes/*/drain":   action("nodes", "drain"),
	"POST nodes/*/undrain": action("nodes", "undrain"),
}

func (t *request) route(path string) error {
	method := http.MethodGet
	if t.r.Method == http.MethodPost {
		if err := t.readForm(); err != nil {
			return err
		}
		method = http.MethodPost
	}
	if !t.known && !strings.HasPrefix(path, "sign-") {
		return t.unauthenticated()
	}
	parts := strings.Split(strings.TrimSuffix(path, "/"), "/")
	if len(parts) > 1 {
		t.id, parts[1] = parts[1], "*"
	}
	if serve := routes[method+" "+strings.Join(parts, "/")]; serve != nil {
		return serve(t)
	}
	return notFound("the dashboard has no such page")
}

func notFound(detail string) error {
	return &api.Problem{Status: http.StatusNotFound, Title: "Not found", Code: api.CodeNotFound, Detail: detail}
}

// subject returns the API's path of the task, batch or node of the request.
func (t *request) subject(kind string) string { return "/v2/" + kind + "/" + url.PathEscape(t.id) }

// readForm refuses forms that other sites have sent. The cookie's SameSite attribute alone would let
// through those of another port or subdomain.
func (t *request) readForm() error {
	if err := t.d.cross.Check(t.r); err != nil {
		return &api.Problem{Status: http.StatusForbidden, Title: "Refused", Code: api.CodeBadRequest, Detail: "this form was sent by another site, so nothing was done; use the dashboard's own pages"}
	}
	t.r.Body = http.MaxBytesReader(t.w, t.r.Body, maxForm)
	if err := t.r.ParseForm(); err != nil {
		return &api.Problem{Status: http.StatusBadRequest, Title: "Bad request", Code: api.CodeBadRequest, Detail: fmt.Sprintf("the form can't be read, or has more than %s: %v", size(maxForm), err)}
	}
	return nil
}

// unauthenticated redirects to the sign-in page, which later returns to the requested page.
func (t *request) unauthenticated() error {
	if t.r.Method == http.MethodPost {
		return t.render(http.StatusUnauthorized, "signin", page{Title: "Sign in",
			Data: signIn{Next: t.d.base, Fault: "Nothing was done, because you are not signed in. Sign in, and try again."}})
	}
	if t.r.Header.Get("Sec-Fetch-Site") == "cross-site" && t.r.Header.Get("Sec-Fetch-Mode") == "navigate" {
		// The browser does not send the session's cookie when it follows a link from
		// another site. The page reloads itself, and then the cookie is sent.
		return t.render(http.StatusOK, "again", page{Title: "One moment", Data: t.r.URL.RequestURI()})
	}
	next := ""
	if t.r.URL.RequestURI() != t.d.base {
		next = "?next=" + url.QueryEscape(t.r.URL.RequestURI())
	}
	t.redirect(t.d.base + "sign-in" + next)
	return nil
}
