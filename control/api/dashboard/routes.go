package dashboard

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"ecs/control/api/route"
	"ecs/internal/access"
	"ecs/proto/api"
)

// maxForm is the maximum size of a form in bytes.
const maxForm = 256 << 10

// Protocol returns the routes of the pages and their actions. The routes require no role: a visitor without a session is
// redirected to the sign-in form, and the API checks the role in every call that a page makes.
func (d *Dashboard) Protocol() route.Protocol {
	form := route.UpTo(maxForm)
	p := route.Protocol{Identify: d.identify, Refuse: d.refuse,
		Owns:    func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, base) },
		Routes:  []route.Route{{Method: "GET", Path: base + "assets/*file", Role: route.Anybody, Handle: serveAsset, Name: base, Query: route.AnyQuery}},
		Unknown: route.Route{Handle: d.unknown, Name: base, Query: route.AnyQuery, Body: form}}
	for _, rt := range []route.Route{
		{Method: "GET", Path: "sign-in", Handle: d.page(signInPage)},
		{Method: "POST", Path: "sign-in", Handle: d.page(submitSignIn)},
		{Method: "POST", Path: "sign-out", Handle: d.page(signOut)},

		{Method: "GET", Path: "", Handle: d.page(overviewPage)},
		{Method: "GET", Path: "cluster", Handle: d.page(clusterPage)},
		{Method: "GET", Path: "logs", Handle: d.page(forRunners(logsPage))},
		{Method: "GET", Path: "run", Handle: d.page(forRunners(runPage))},
		{Method: "POST", Path: "run", Handle: d.page(submitRun)},

		{Method: "GET", Path: "images", Handle: d.page(imagesPage)},
		{Method: "GET", Path: "secrets", Handle: d.page(secretsPage)},
		{Method: "GET", Path: "keys", Handle: d.page(keysPage)},
		{Method: "GET", Path: "usage", Handle: d.page(usagePage)},
		{Method: "GET", Path: "usage.csv", Handle: d.page(downloadUsage("csv"))},
		{Method: "GET", Path: "usage.json", Handle: d.page(downloadUsage("json"))},

		{Method: "GET", Path: "tasks", Handle: d.page(tasksPage)},
		{Method: "GET", Path: "tasks/:id", Handle: d.page(taskPage)},
		{Method: "GET", Path: "tasks/:id/output", Handle: d.page(downloadStream)},
		{Method: "GET", Path: "tasks/:id/outputs", Handle: d.page(downloadArchive)},
		{Method: "GET", Path: "tasks/:id/file", Handle: d.page(downloadFile)},
		{Method: "POST", Path: "tasks/:id/stop", Handle: d.page(action("tasks", "cancel"))},
		{Method: "POST", Path: "tasks/:id/pause", Handle: d.page(action("tasks", "pause"))},
		{Method: "POST", Path: "tasks/:id/resume", Handle: d.page(action("tasks", "resume"))},
		{Method: "POST", Path: "tasks/:id/link", Handle: d.page(submitLink)},
		{Method: "POST", Path: "tasks/:id/rerun", Handle: d.page(forRunners(rerun))},

		{Method: "GET", Path: "batches", Handle: d.page(batchesPage)},
		{Method: "GET", Path: "batches/:id", Handle: d.page(batchPage)},
		{Method: "GET", Path: "batches/:id/results.csv", Handle: d.page(downloadCSV)},
		{Method: "POST", Path: "batches/:id/cancel", Handle: d.page(action("batches", "cancel"))},
		{Method: "POST", Path: "batches/:id/pause", Handle: d.page(pauseBatch(true))},
		{Method: "POST", Path: "batches/:id/resume", Handle: d.page(pauseBatch(false))},
		{Method: "POST", Path: "batches/:id/pace", Handle: d.page(changePace)},
		{Method: "POST", Path: "batches/:id/retry", Handle: d.page(action("batches", "retry"))},

		{Method: "GET", Path: "schedules", Handle: d.page(schedulesPage)},
		{Method: "GET", Path: "schedules/:id", Handle: d.page(schedulePage)},
		{Method: "POST", Path: "schedules/:id/pause", Handle: d.page(changeSchedule("pause"))},
		{Method: "POST", Path: "schedules/:id/resume", Handle: d.page(changeSchedule("resume"))},
		{Method: "POST", Path: "schedules/:id/start", Handle: d.page(startSchedule)},
		{Method: "POST", Path: "schedules/:id/remove", Handle: d.page(removeSchedule)},

		{Method: "GET", Path: "nodes", Handle: d.page(nodesPage)},
		{Method: "GET", Path: "nodes/:id", Handle: d.page(nodePage)},
		{Method: "POST", Path: "nodes/:id/drain", Handle: d.page(action("nodes", "drain"))},
		{Method: "POST", Path: "nodes/:id/undrain", Handle: d.page(action("nodes", "undrain"))},
	} {
		rt.Path, rt.Role, rt.Name, rt.Query, rt.Body = base+rt.Path, route.Anybody, base, route.AnyQuery, form
		p.Routes = append(p.Routes, rt)
		if rt.Path != base {
			rt.Path += "/" // people also type addresses with a slash at the end
			p.Routes = append(p.Routes, rt)
		}
	}
	return p
}

// identify returns the key of the request's session, if it has one. It ignores the session in requests for assets, so they
// are always rate-limited by address.
func (d *Dashboard) identify(r *route.Request) (access.Principal, error) {
	if strings.HasPrefix(r.URL.Path, base+"assets/") {
		return access.Principal{}, nil
	}
	if err := d.Gate.RefuseWhileBehind(); err != nil {
		return access.Principal{}, err
	}
	who, _ := d.Sessions.Visitor(r)
	return who, nil
}

// refuse shows why a request was not admitted.
func (d *Dashboard) refuse(w http.ResponseWriter, r *route.Request, err error) {
	p, _ := d.Problems.Describe(r, err)
	d.begin(w, r).fail(p)
}

func (d *Dashboard) unknown(w http.ResponseWriter, r *route.Request) error {
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodPost {
		return route.NoSuchRoute(w, r)
	}
	return d.page(func(*request) error { return notFound("the dashboard has no such page") })(w, r)
}

// page returns the handler of a page or an action.
func (d *Dashboard) page(serve func(*request) error) route.Handler {
	return func(w http.ResponseWriter, r *route.Request) error {
		t := d.begin(w, r)
		err := t.readForm()
		if err == nil && !t.known && !strings.HasPrefix(r.URL.Path, base+"sign-") {
			err = t.unauthenticated()
		} else if err == nil {
			err = serve(t)
		}
		if err != nil {
			t.fail(err)
		}
		return nil
	}
}

// forRunners refuses a page or an action at once to a key that may only look, because the API would refuse it later.
func forRunners(serve func(*request) error) func(*request) error {
	return func(t *request) error {
		if err := t.r.NeedRole(access.Run); err != nil {
			p, _ := t.d.Problems.Describe(t.r, err)
			return p
		}
		return serve(t)
	}
}

func notFound(detail string) error {
	return &api.Problem{Status: http.StatusNotFound, Title: "Not found", Code: api.CodeNotFound, Detail: detail}
}

// subject returns the API's path of the task, batch or node of the request.
func (t *request) subject(kind string) string { return "/v2/" + kind + "/" + url.PathEscape(t.id) }

// readForm parses the form of a POST, and refuses it if another origin has sent it. The cookie's SameSite attribute alone
// would allow forms from another port or subdomain.
func (t *request) readForm() error {
	if t.r.Method != http.MethodPost {
		return nil
	}
	if err := new(http.CrossOriginProtection).Check(t.r.Request); err != nil {
		return &api.Problem{Status: http.StatusForbidden, Title: "Refused", Code: api.CodeBadRequest, Detail: "this form was sent by another site, so nothing was done; use the dashboard's own pages"}
	}
	body, err := t.r.OpenBody()
	if err == nil {
		t.r.Body = io.NopCloser(body)
		err = t.r.ParseForm()
	}
	if err != nil {
		return &api.Problem{Status: http.StatusBadRequest, Title: "Bad request", Code: api.CodeBadRequest, Detail: fmt.Sprintf("the form can't be read, or has more than %s: %v", size(maxForm), err)}
	}
	return nil
}

// unauthenticated redirects to the sign-in page, which later returns to the requested page.
func (t *request) unauthenticated() error {
	if t.r.Method == http.MethodPost {
		return t.render(http.StatusUnauthorized, "signin", page{Title: "Sign in",
			Data: signIn{Next: base, Fault: "Nothing was done, because you are not signed in. Sign in, and try again."}})
	}
	if t.r.Header.Get("Sec-Fetch-Site") == "cross-site" && t.r.Header.Get("Sec-Fetch-Mode") == "navigate" {
		// The browser does not send the session's cookie when it follows a link from
		// another site. The page reloads itself, and then the cookie is sent.
		return t.render(http.StatusOK, "again", page{Title: "One moment", Data: t.r.URL.RequestURI()})
	}
	next := ""
	if t.r.URL.RequestURI() != base {
		next = "?next=" + url.QueryEscape(t.r.URL.RequestURI())
	}
	t.redirect(base + "sign-in" + next)
	return nil
}
