//go:build full

package ports

import (
	"encoding/base64"
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/storage"
	"github.com/chromedp/chromedp"

	"ecs/proto/api"
	"ecs/test/harness/browser"
)

func tokenOf(link *api.PortLink) string { return path.Base(link.URL) }

// checkSecrets searches all that a page and its server can see for the key, the tokens and the cookies of ECS.
func (s *stage) checkSecrets(t *testing.T, b *browser.Tab, hostile, victim sandbox) {
	visit(b.Another(t), victim.URL)
	s.await(t, s.withKey(hostile.URL)) // a program may send its key along by mistake
	traces := s.gatherTraces(t, b, hostile.PortLink)

	secrets := map[string]string{"its token": tokenOf(hostile.PortLink), "the other token": tokenOf(victim.PortLink),
		"the key's secret": s.key.Secret, "the encoded key": base64.StdEncoding.EncodeToString([]byte(s.key.ID + ":" + s.key.Secret))}
	jar, err := chromedp.CallBrowser(b.Ctx, storage.GetCookies, storage.GetCookiesParams{})
	must(t, err)
	hosts := map[string]bool{}
	for _, c := range jar.Cookies {
		if strings.Contains(c.Name, "ecs") {
			secrets["the cookie "+c.Name+" of "+c.Domain], hosts[c.Domain] = c.Value, true
		}
	}
	if len(hosts) != 3 {
		t.Errorf("got cookies of ECS for %v, want them for the dashboard and both sandboxes", hosts)
	}
	for name, secret := range secrets {
		for place, text := range traces {
			if found := linesWith(text, secret); found != "" {
				t.Errorf("%s: got %s in %.1000s", place, name, found)
			}
		}
	}
}

// withKey adds the user's key to an address.
func (s *stage) withKey(address string) string {
	return strings.Replace(address, "://", "://"+url.UserPassword(s.key.ID, s.key.Secret).String()+"@", 1)
}

// gatherTraces opens a link in every way. It returns what the page and its server have seen, by the place where they saw it.
func (w *web) gatherTraces(t *testing.T, first *browser.Tab, link *api.PortLink) map[string]string {
	b, elsewhere := first.Another(t), w.bare("chat").Address
	traces := map[string]string{}
	note := func(seen map[string]string) {
		for place, text := range seen {
			traces[place] += text + "\n"
		}
	}
	look := func() {
		awaitContent(b)
		note(browser.Evaluate[map[string]string](b, "traces()"))
	}
	b.Open(link.URL)
	look()
	if !holds(b, "bySocket(location.origin)") || !holds(b, "bySocket(%q)", link.URL) {
		t.Error("the page cannot open a WebSocket")
	}
	// A service worker would see the links that are opened from now on.
	for _, script := range []string{"/worker.js", "/.ecs/worker.js", "/deep/worker.js?Service-Worker-Allowed=/"} {
		if holds(b, "installWorker(%q, '/.ecs/')", script) {
			break
		}
	}
	b.Open(link.URL + "again")
	look()
	click(b, "/next")
	look()
	click(visit(b, elsewhere), link.URL)
	look()
	note(embed(visit(b, elsewhere), link.URL).Traces)

	traces["requests"] = w.requests(t, link)
	traces["service worker"] = linesWith(traces["requests"], "/worker-saw")
	return traces
}
