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
	b := newTab(t, proxy.URL)
	for _, earlier := range []bool{true, false} {
		earlierVersion.Store(earlier)
		b.signIn(c.Key, c.Secret)
		earlierVersion.Store(false)
		sentElsewhere.Store(false)
		b.do(chromedp.Navigate(proxy.URL + "/docs"))
		if got := sentElsewhere.Load(); got != earlier {
			t.Errorf("the cookie was sent to /docs: got %t, want %t", got, earlier)
		}
		b.open("/")
		b.until("still signed in", "location.pathname === '/ui/cluster'")
		b.focus("header form button")
		b.do(chromedp.KeyEvent("\r"))
		b.holds("main", "You are signed out.")
		b.open("/ui/tasks")
		b.until("signed out", "location.pathname === '/ui/sign-in'")
	}
}
