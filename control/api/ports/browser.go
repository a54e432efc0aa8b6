package ports

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/proto/api"
)

const (
	// cookieToken has the token of the link that the browser has opened.
	cookieToken = "ecs_port"
	// cookieArrival shows that a navigation is the redirect from a link. The browser still attributes that to the page that had the link.
	cookieArrival   = "ecs_arrival"
	arrivalLifetime = time.Minute
	// hostOnly begins the names of cookies that browsers accept only from the host itself, and only over HTTPS.
	hostOnly = "__Host-"
)

// browser decides what a browser may do at a private port. SameSite cookies are not enough for that,
// because all addresses below a real domain are one site.
type browser struct {
	w http.ResponseWriter
	r *route.Request
	*visit
}

// guard answers or refuses the requests that must not reach the task.
func (b browser) guard(now time.Time) (answered bool, err error) {
	switch {
	case b.permission == byLink && b.atAddress && navigates(b.r.Request):
		b.exchangeLink(now)
		return true, nil
	case b.permission != byPublicPort && b.r.Header.Get("Service-Worker") != "":
		// A worker also answers the browser without ECS, so its redirects would avoid headerFilter.fitRedirect.
		return false, route.Refusal(api.CodeForbidden, "a private port cannot have a service worker, because that could read its links; make the port public, or use `ecsctl forward`")
	case b.permission != byCookie || !b.isForeign():
		return false, nil
	}
	if navigates(b.r.Request) && b.r.Method == http.MethodGet {
		if cookieValue(b.r.Request, cookieArrival, b.tls) == b.arrival() {
			b.setCookie(cookieArrival, "", -time.Second)
			writePage(b.w, http.StatusOK, page{Title: "Opening the page", Next: true, AtOnce: true})
			return true, nil
		}
		if !b.inFrame() {
			b.w.Header().Set(api.HeaderError, string(api.CodeForbidden))
			b.w.Header().Set("Cross-Origin-Opener-Policy", "same-origin") // the other page loses its hold on this window
			writePage(b.w, http.StatusForbidden, page{Title: "Another page has sent you here", Next: true,
				Text: "This address is a private port of a task. Continue only if you want to open it."})
			return true, nil
		}
	}
	return false, route.Refusal(api.CodeForbidden, "this address is private, so a page at another address cannot use it; give that page a link, or make the port public")
}

// exchangeLink moves the token from the URL, which the task's scripts could read, to a cookie, which they cannot.
func (b browser) exchangeLink(now time.Time) {
	b.setCookie(cookieToken, b.token, b.until.Sub(now)+24*time.Hour) // a visitor who returns learns that the link has expired
	if b.isForeign() {
		b.setCookie(cookieArrival, b.arrival(), arrivalLifetime)
	}
	b.w.Header().Set("Referrer-Policy", "no-referrer")
	b.w.Header().Set("Location", b.r.URL.RequestURI())
	b.w.WriteHeader(http.StatusSeeOther)
}

// arrival returns the value of cookieArrival, which admits only the navigation that the link asks for.
func (b browser) arrival() string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q%q%t", b.token, b.r.URL.RequestURI(), b.inFrame())))
}

// isForeign reports whether a page of another origin has caused the request. With a WebSocket, some browsers send only Origin.
func (b browser) isForeign() bool {
	if site := b.r.Header.Get("Sec-Fetch-Site"); site != "" {
		typed := site == "none" && b.r.Header.Get("Sec-Purpose") == "" // Chromium also says none when any page lets it prefetch an address
		return site != "same-origin" && !typed
	}
	origin := b.r.Header.Get("Origin")
	return origin != "" && !strings.EqualFold(origin, b.origin)
}

func (b browser) inFrame() bool {
	destination := b.r.Header.Get("Sec-Fetch-Dest")
	return destination != "" && destination != "document"
}

// navigates reports whether a browser will show the answer as a page. Without TLS, browsers send only the second header.
func navigates(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Mode") == "navigate" || r.Header.Get("Upgrade-Insecure-Requests") != ""
}

func (b browser) setCookie(name, value string, lifetime time.Duration) {
	c := http.Cookie{Name: cookieName(name, b.tls), Value: value, Path: "/", MaxAge: int(lifetime / time.Second),
		HttpOnly: true, Secure: b.tls, SameSite: http.SameSiteLaxMode}
	if b.inFrame() { // browsers keep such a cookie only for the site that has framed the link
		c.SameSite, c.Secure, c.Partitioned = http.SameSiteNoneMode, true, true
	}
	http.SetCookie(b.w, &c)
}

func cookieName(name string, tls bool) string {
	if tls {
		return hostOnly + name
	}
	return name
}

// cookieValue returns the last cookie of a name. There are two if a frame has got one too, and browsers send the older one first.
func cookieValue(r *http.Request, name string, tls bool) (value string) {
	for _, c := range r.CookiesNamed(cookieName(name, tls)) {
		value = c.Value
	}
	return value
}
