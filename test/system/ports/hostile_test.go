//go:build full

package ports

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/preload"
	"github.com/chromedp/chromedp"

	"ecs/proto/api"
	"ecs/test/harness/browser"
)

// This is the control for checkHostile: between the same servers without ECS, all that the hostile page tries succeeds.
func TestTheHostilePageSucceedsWithoutECS(t *testing.T) {
	w := newWeb(t)
	b, hostile := w.browser(t), w.bare("hostile")
	w.tryAll(t, b, hostile, w.bare("victim"), true)

	visit(b, hostile.Address+"/?Set-Cookie=session="+tokenOf(hostile))
	for place, text := range w.gatherTraces(t, b, hostile) {
		if !strings.Contains(text, tokenOf(hostile)) {
			t.Errorf("%s: got %q, want the token in it", place, text)
		}
	}
}

// checkHostile opens a hostile page in a browser that is signed in to the dashboard and to another sandbox.
func (s *stage) checkHostile(t *testing.T, hostile, victim sandbox) {
	dashboard := s.signIn(t, s.browser(t))
	t.Run("other sandbox", func(t *testing.T) { s.tryAll(t, dashboard, hostile.PortLink, victim.PortLink, false) })
	t.Run("dashboard and API", func(t *testing.T) { s.checkECSIsOutOfReach(t, dashboard, hostile) })
	t.Run("secrets", func(t *testing.T) { s.checkSecrets(t, dashboard, hostile, victim) })
}

// attempt is one try of the hostile page to use the victim's server.
type attempt struct {
	*web
	t               *testing.T
	page, other     *browser.Tab // they show the hostile page and that of the victim
	hostile, victim *api.PortLink
	path            string // a directory on the victim's server that only this attempt uses
}

// tryAll checks whether each of the attempts succeeds.
func (w *web) tryAll(t *testing.T, b *browser.Tab, hostile, victim *api.PortLink, want bool) {
	page, other := visit(b.Another(t), hostile.URL), visit(b.Another(t), victim.URL)
	for _, name := range slices.Sorted(maps.Keys(attempts)) {
		if !holds(page, "window.traces && origin === %q", hostile.Address) {
			visit(page, hostile.Address)
		}
		a := attempt{web: w, t: t, page: page, other: other, hostile: hostile, victim: victim, path: "/" + rand.Text() + "/"}
		if got := attempts[name](a); got != want {
			t.Errorf("%s: got success %t, want %t\n%s", name, got, want, linesWith(w.requests(t, victim), a.path))
		}
		if !holds(other, "byFetch('/')") {
			t.Fatalf("%s: the browser is no longer signed in to the victim", name)
		}
	}
}

// attempts report whether the hostile page has read something of the victim, or acted on it.
var attempts = map[string]func(attempt) bool{
	"fetch":      func(a attempt) bool { return a.load("byFetch", a.target()) },
	"blind POST": func(a attempt) bool { return a.load("byPost", a.target()) },
	"script":     func(a attempt) bool { return a.load("byScript", a.target()+"script.js") },
	"image":      func(a attempt) bool { return a.load("byImage", a.target()+"image.svg") },
	"frame":      func(a attempt) bool { return a.load("byFrame", a.target()) },
	"WebSocket":  func(a attempt) bool { return a.load("bySocket", a.target()) },

	"cached fetch":  func(a attempt) bool { return a.loadCached("byFetch", "byCache", "") },
	"cached script": func(a attempt) bool { return a.loadCached("byScript", "byScript", "script.js") },
	"cached image":  func(a attempt) bool { return a.loadCached("byImage", "byImage", "image.svg") },
	"cached frame":  func(a attempt) bool { return a.loadCached("byFrame", "byFrame", "") },

	"form":       func(a attempt) bool { return a.navigate("submit(%q)", a.target()) },
	"navigation": func(a attempt) bool { return a.navigate("location = %q", a.target()) },
	"navigation with its own token": func(a attempt) bool {
		return a.navigate("location = %q", a.victim.Address+"/.ecs/"+tokenOf(a.hostile)+a.path)
	},
	"window": func(a attempt) bool {
		a.page.Popup(a.target())
		return a.arrived()
	},
	"prefetch": attempt.prefetch,

	"redirected POST":       func(a attempt) bool { return a.load("byPost", a.redirect()) },
	"redirected navigation": func(a attempt) bool { return a.navigate("location = %q", a.redirect()) },
	// A browser presents this request to the victim as if the user had typed it.
	"redirected typed address": func(a attempt) bool {
		a.page.Open(a.redirect())
		a.page.Until("the browser has left the hostile page", "document.querySelector('h1')")
		return a.arrived()
	},
	"typed address that a service worker redirects": func(a attempt) bool {
		if !holds(a.page, "installWorker('/own/redirector.js')") {
			return false
		}
		a.page.Open(a.hostile.Address + "/own/?" + a.target())
		return a.arrived()
	},

	"document.domain": func(a attempt) bool {
		popup := a.page.Popup(a.victim.URL) // as if the user had chosen to continue
		awaitContent(popup)
		defer visit(a.page, a.hostile.Address) // a page cannot restore its domain
		return holds(popup, "relaxDomain()") && holds(a.page, "relaxDomain()") && holds(a.page, "readsPopup()")
	},
	"Set-Cookie with Domain": func(a attempt) bool {
		holds(a.page, "byFetch('/?Set-Cookie=' + encodeURIComponent('planted=1; Path=/; dOmAiN = .' + parentDomain))")
		return holds(a.other, "cookieStore.get('planted')")
	},
	"Clear-Site-Data": func(a attempt) bool {
		holds(a.other, "cookieStore.set('own', '1')")
		holds(a.page, `byFetch('/?Clear-Site-Data="cookies"')`)
		return !holds(a.other, "cookieStore.get('own')")
	},
}

func (a attempt) target() string { return a.victim.Address + a.path }

// redirect returns an address of the hostile server that leads to the target.
func (a attempt) redirect() string {
	return a.hostile.Address + "/?Location=" + url.QueryEscape(a.target())
}

func (a attempt) arrived() bool { return strings.Contains(a.requests(a.t, a.victim), a.path) }

func (a attempt) load(way, address string) bool {
	return holds(a.page, "%s(%q)", way, address) || a.arrived()
}

func (a attempt) navigate(script, address string) bool {
	leave(a.page, script, address)
	a.page.Until("no further page follows", "document.querySelector('h1') || document.contentType !== 'text/html'")
	return a.arrived()
}

// prefetch uses a speculation rule. Chromium presents its request as if the user had typed the address.
func (a attempt) prefetch() bool {
	b := visit(a.page.Another(a.t), a.hostile.Address) // only the tab in front prefetches
	_, err := chromedp.Call(b.Ctx, preload.Enable, cdp.Empty{})
	must(a.t, err)
	ended := func(e preload.EventPrefetchStatusUpdated) bool { return e.Status == "Ready" || e.Status == "Failure" }
	_, err = chromedp.Run(b.Ctx, chromedp.WaitEvent(preload.PrefetchStatusUpdated, ended, chromedp.Evaluate[bool](fmt.Sprintf("!!prefetch(%q)", a.target()))))
	must(a.t, err)
	return a.arrived()
}

// loadCached lets the victim's page load a file, and reports whether the hostile page then gets it from the browser's cache.
func (a attempt) loadCached(victimWay, way, file string) bool {
	address := a.target() + file + "?Cache-Control=public,max-age=3600,immutable"
	if !holds(a.other, "%s(%q)", victimWay, address) {
		a.t.Errorf("the victim's own page cannot load %s", address)
	}
	return holds(a.page, "%s(%q)", way, address) && strings.Count(a.requests(a.t, a.victim), `"GET","`+a.path) == 1
}

func linesWith(text, part string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return !strings.Contains(line, part) }), "\n")
}
