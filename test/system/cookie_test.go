//go:build full

package system

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"ecs/test/harness/browser"
)

// The browser sends the session to the dashboard only. Signing out also ends a session that an
// earlier version began with a cookie for all paths.
func TestDashboardCookieStaysBelowUI(t *testing.T) {
	c := sharedCluster(t)
	node, err := url.Parse(c.Endpoints[0])
	if err != nil {
		t.Fatal(err)
	}
	var earlierVersion, sentElsewhere atomic.Bool
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			if !strings.HasPrefix(r.In.URL.Path, "/ui/") && len(r.In.Cookies()) > 0 {
				sentElsewhere.Store(true)
			}
			r.SetURL(node)
			r.Out.Host = r.In.Host
		},
		ModifyResponse: func(r *http.Response) error {
			if cookie := r.Header.Get("Set-Cookie"); cookie != "" && earlierVersion.Load() {
				r.Header.Set("Set-Cookie", strings.Replace(cookie, "Path=/ui/", "Path=/", 1))
			}
			return nil
		},
	})
	t.Cleanup(proxy.Close)
	b := browser.NewTab(t, proxy.URL)
	for _, earlier := range []bool{true, false} {
		earlierVersion.Store(earlier)
		b.SignIn(c.Key, c.Secret)
		earlierVersion.Store(false)
		sentElsewhere.Store(false)
		b.Do(chromedp.Navigate(proxy.URL + "/docs"))
		if got := sentElsewhere.Load(); got != earlier {
			t.Errorf("the cookie was sent to /docs: got %t, want %t", got, earlier)
		}
		b.Open("/")
		b.Until("still signed in", "location.pathname === '/ui/'")
		b.Focus("header form button")
		b.Do(chromedp.KeyEvent("\r"))
		b.Holds("main", "You are signed out.")
		b.Open("/ui/tasks")
		b.Until("signed out", "location.pathname === '/ui/sign-in'")
	}
}
