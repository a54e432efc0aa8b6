//go:build full

package system

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
)

// The browser sends the session to the dashboard only. Signing out also ends a session that an
// earlier version began with a cookie for all paths.
func TestDashboardCookieStaysBelowUI(t *testing.T) {
	c := sharedCluster(t)
	var earlierVersion, sentElsewhere atomic.Bool
	forward := c.Proxy()
	forward.ModifyResponse = func(r *http.Response) error {
		if !strings.HasPrefix(r.Request.URL.Path, "/ui/") && len(r.Request.Cookies()) > 0 {
			sentElsewhere.Store(true)
		}
		if cookie := r.Header.Get("Set-Cookie"); cookie != "" && earlierVersion.Load() {
			r.Header.Set("Set-Cookie", strings.NewReplacer("Path=/ui/", "Path=/", "__Secure-", "__Host-").Replace(cookie))
		}
		return nil
	}
	proxy := c.Serve(t, forward)
	b := newTab(t, c.Cluster, proxy.URL)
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
