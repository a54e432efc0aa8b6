package ports

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httputil"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/internal/task"
	"ecs/proto/api"
)

// headerFilter decides what a task's server learns of one request, and what its answer may tell a browser.
type headerFilter struct {
	*visit
	request *route.Request
	isKey   func(name string) bool
	host    string // the task's field port_host
}

// innerHost returns the header Host for the server.
func (f headerFilter) innerHost() string {
	if f.host == "" {
		return f.request.Host
	}
	return strings.ReplaceAll(f.host, task.PortPlaceholder, strconv.Itoa(int(f.Port)))
}

// rewrite prepares the request for the server.
func (f headerFilter) rewrite(r *httputil.ProxyRequest) {
	h := r.Out.Header
	r.Out.URL.RawQuery = r.In.URL.RawQuery // the proxy has removed the parameters that Go cannot parse
	r.Out.Host = f.innerHost()
	r.SetXForwarded()
	h.Set("X-Forwarded-Proto", scheme(f.tls))
	if f.host != "" { // servers compare these headers to refuse the requests of other sites, so all must agree
		h.Set("X-Forwarded-Host", r.Out.Host)
		h.Set("X-Forwarded-Proto", "http")
		if h.Get("Origin") == f.origin {
			h.Set("Origin", "http://"+r.Out.Host)
		}
	}
	if strings.EqualFold(h.Get("Upgrade"), "h2c") { // further requests on such a connection would arrive with their tokens
		h.Del("Upgrade")
		h.Del("Connection")
	}
	for name, values := range h { // Go has changed the spelling of the standard, which small servers compare exactly
		if rest, ok := strings.CutPrefix(name, "Sec-Websocket-"); ok {
			delete(h, name)
			h["Sec-WebSocket-"+rest] = values
		}
	}
	h.Del("Expect") // this node tells the client to continue when the body is read
	f.removeCredentials(r.Out)
}

// removeCredentials removes those of ECS, and keeps those that the task's own application may have in the same headers.
func (f headerFilter) removeCredentials(r *http.Request) {
	h := r.Header
	h.Del(porttoken.HeaderToken)
	h.Del(porttoken.HeaderTask)
	h.Del(porttoken.HeaderPort)
	// Only the name is compared. If the secret mattered, a task could test guesses here without any limit.
	if name, _, given := r.BasicAuth(); given && f.isKey(name) {
		h.Del("Authorization")
	}
	if strings.HasPrefix(h.Get("X-Api-Key"), "e2b_") {
		h.Del("X-Api-Key")
	}
	if f.isKey(auth.KeyOf(h.Get("X-Access-Token"))) {
		h.Del("X-Access-Token")
	}
	cookies := slices.DeleteFunc(strings.Split(strings.Join(h.Values("Cookie"), "; "), ";"), ownCookie.MatchString)
	h.Del("Cookie")
	if others := strings.TrimSpace(strings.Join(cookies, ";")); others != "" {
		h.Set("Cookie", others)
	}
	for name, values := range h { // clients copy a link to Referer, and some load balancers copy it to headers of their own
		if slices.ContainsFunc(values, func(value string) bool { return strings.Contains(value, linkPrefix) }) {
			delete(h, name)
		}
	}
}

var (
	// ownCookie matches the cookies of this package and of the dashboard. A browser sends the value of a cookie without
	// a name as if it were a name.
	ownCookie       = regexp.MustCompile(`(?i)^[\s=]*(__Host-|__Secure-)?(` + cookieToken + `|` + cookieArrival + `|ecs_session)\s*=`)
	domainAttribute = regexp.MustCompile(`(?i);\s*domain\s*=[^;]*`)
	// forSharedCaches matches the headers that CDNs and proxies obey instead of Cache-Control.
	forSharedCaches = regexp.MustCompile(`-Cache-Control$|^(Surrogate-Control|X-Accel-Expires)$`)
	// localPath matches the targets of redirects that stay at the address. Browsers take a backslash for a slash, and ignore tabs.
	localPath = regexp.MustCompile(`^/($|[^/\\\s])`)
)

// beyondAddress are the headers of an answer that have effects outside of its address, or that speak for ECS.
// The last three make a proxy before the control nodes serve something else.
var beyondAddress = []string{"Clear-Site-Data", "Alt-Svc", "Strict-Transport-Security", api.HeaderError, "X-Accel-Redirect", "X-Sendfile", "X-Reproxy-Url"}

// confine keeps the effects of an answer within the address of its port.
func (f headerFilter) confine(answer *http.Response) error {
	if status := answer.StatusCode; status != http.StatusSwitchingProtocols && (status < 200 || status > 599) {
		return fmt.Errorf("invalid status %d", status)
	}
	h := answer.Header
	for name := range h {
		if strings.Contains(name, " ") { // Go accepts a space before the colon, and such a header would escape the checks below
			delete(h, name)
		}
	}
	for _, name := range beyondAddress {
		h.Del(name)
	}
	cookies := slices.DeleteFunc(h.Values("Set-Cookie"), ownCookie.MatchString)
	h.Del("Set-Cookie")
	for _, cookie := range cookies {
		h.Add("Set-Cookie", domainAttribute.ReplaceAllString(cookie, ""))
	}
	h.Set("Origin-Agent-Cluster", "?1") // switches off document.domain, with which two addresses could become one origin
	f.keepPrivate(h)
	f.fitRedirect(answer)
	return nil
}

// keepPrivate keeps caches and other pages from passing on an answer that needs a token.
func (f headerFilter) keepPrivate(h http.Header) {
	if f.permission != byPublicPort {
		h.Add("Cache-Control", "private")
		maps.DeleteFunc(h, func(name string, _ []string) bool { return forSharedCaches.MatchString(name) })
	}
	if f.permission == byCookie { // a browser has one cache for all addresses of a site
		h.Add("Vary", "Sec-Fetch-Site")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Del("Access-Control-Allow-Origin")
	}
	// These answers are for programs. If one became a page, it could read the link, or would have the origin of the dashboard.
	if f.permission == byLink || !f.atAddress {
		h.Set("Cache-Control", "no-store")
		h.Set("Content-Security-Policy", "sandbox; default-src 'none'")
		h.Set("Referrer-Policy", "no-referrer")
	}
}

// fitRedirect makes a redirect within the server work for the visitor, and keeps any other from acting in the visitor's name.
func (f headerFilter) fitRedirect(answer *http.Response) {
	h := answer.Header
	if len(h.Values("Location")) == 0 {
		return
	}
	target := h.Get("Location")
	// The server may know neither its address nor that the visitor uses TLS.
	for _, own := range []string{"http://" + f.innerHost(), "https://" + f.innerHost(), f.origin,
		fmt.Sprintf("http://localhost:%d", f.Port), fmt.Sprintf("http://127.0.0.1:%d", f.Port)} {
		path, ok := strings.CutPrefix(target, own)
		if path == "" || path[0] == '?' || path[0] == '#' {
			path = "/" + path
		}
		if ok && localPath.MatchString(path) {
			target = path
		}
	}
	switch local := localPath.MatchString(target); {
	case local && f.permission == byLink:
		target = linkPrefix + f.token + target
	case !local && answer.StatusCode/100 == 3 && f.request.Header.Get("Sec-Fetch-Site") == "none" && navigates(f.request.Request):
		// After a redirect, the browser would tell the next server that its user has typed the address, and another
		// task's port would trust that. After a refresh, it says that a page has caused the request.
		answer.Body.Close()
		answer.StatusCode, answer.Body, answer.ContentLength, answer.Trailer = http.StatusOK, http.NoBody, 0, nil
		answer.Header = http.Header{"Refresh": {"0; url=" + target}, "Set-Cookie": h.Values("Set-Cookie"),
			"Content-Type": {"text/html"}, "Cache-Control": {"no-store"}}
		return
	case !local:
		h.Add("Vary", "Sec-Fetch-Site") // so that a cached redirect does not avoid the case above
	}
	h.Set("Location", target)
}
