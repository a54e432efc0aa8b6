package ports

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"html/template"
	"math"
	"net/http"
	"strconv"
	"strings"

	"ecs/control/api/route"
	"ecs/proto/api"
)

// page is what ECS itself shows at the address of a port.
type page struct {
	Title, Text string
	Next        bool // it has a link to its own URL, which the browser then requests from the port's own origin
	AtOnce      bool // it follows that link by itself
	Retries     bool
}

// followLink first changes the page's URL, because a browser loads nothing if it is sent to the current URL with a fragment.
const followLink = `const target = location.href; history.replaceState(null, "", "` + linkPrefix + `"); location.replace(target);`

// Script returns the page's script. A plain link would lose the URL's fragment, and with a fragment the header Refresh loads nothing.
func (p page) Script() template.JS {
	switch {
	case p.AtOnce:
		return followLink
	case p.Next:
		return `document.links[0].onclick = () => { ` + followLink + ` return false };`
	case p.Retries:
		return `setTimeout(() => location.reload(), 3000);`
	}
	return ""
}

// The function parts splits a message at its backquotes, between which it has commands.
var pageTemplate = template.Must(template.New("").Funcs(template.FuncMap{
	"parts": func(text string) []string { return strings.Split(text, "`") },
	"odd":   func(i int) bool { return i%2 == 1 },
}).Parse(`<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>{{.Title}}</title>
<style>
:root { color-scheme: light dark }
body { font: 1rem/1.5 system-ui, sans-serif; max-width: 40rem; margin: 15vh auto; padding: 0 1rem; overflow-wrap: anywhere }
h1 { font-size: 1.4rem }
code { display: inline-block; background: #8883; border-radius: .2em; padding: .1em .3em }
</style>
<h1>{{.Title}}</h1>
<p>{{range $i, $part := parts .Text}}{{if odd $i}}<code>{{$part}}</code>{{else}}{{$part}}{{end}}{{end}}</p>
{{if .Retries}}<p>This page tries again every few seconds.</p>{{end}}
{{if .Next}}<p><a href="">Continue</a></p>{{end}}
<p><small>This page comes from ECS, and not from the task.</small></p>
{{with .Script}}<script>{{.}}</script>{{end}}
`))

func writePage(w http.ResponseWriter, status int, p page) {
	script := sha256.Sum256([]byte(p.Script()))
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-"+base64.StdEncoding.EncodeToString(script[:])+"'")
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Origin-Agent-Cluster", "?1") // the first page of an origin decides this for the later ones
	w.Header().Set("Referrer-Policy", "no-referrer")
	w.WriteHeader(status)
	_ = pageTemplate.Execute(w, p) // fails only if the browser has disconnected
}

// publicDetail replaces the details that a visitor of a public port must not learn, such as the names of machines and keys.
const publicDetail = "the owner of the task can see why with `ecsctl inspect`"

// refuse answers a browser with a page, and a program with a problem document. It never asks for Basic
// authentication, because people would then type their keys at the address of a task.
func (p *Proxy) refuse(w http.ResponseWriter, r *route.Request, err error) {
	problem, _ := p.Problems.Describe(r, err)
	if problem.Status == http.StatusConflict { // clients and load balancers expect this status if the server behind a proxy is away
		problem.Status = http.StatusBadGateway
	}
	if visitOf(r).permission == byPublicPort && r.Relayed && problem.Code != api.CodePortClosed && problem.Code != api.CodeRateLimited {
		problem.Detail, problem.Errors = publicDetail, nil
	}
	if problem.Code == api.CodeUnauthorized {
		problem.Title = "This address needs a link"
	}
	h := w.Header()
	h.Set(api.HeaderError, string(problem.Code))
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	if problem.RetryAfter > 0 {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(problem.RetryAfter.Seconds()))))
	}
	if !navigates(r.Request) {
		route.WriteProblem(w, problem)
		return
	}
	text := cmp.Or(problem.Detail, problem.Title, "the request has failed")
	writePage(w, problem.Status, page{Title: problem.Title, Text: strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + ".",
		Retries: r.Method == http.MethodGet && r.Relayed && !visitOf(r).resumes && (problem.Code == api.CodePortClosed || problem.Code == api.CodeNotReady)})
}
