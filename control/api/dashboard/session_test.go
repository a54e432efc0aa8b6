package dashboard_test

import (
	"net/http"
	"testing"

	"ecs/control/api/dashboard/session"
	"ecs/test/fake/apitest"
)

func TestTheSessionIsSentToTheDashboardOnly(t *testing.T) {
	b := apitest.NewWorld(t).SignedIn(apitest.Olga)
	for path, want := range map[string]int{"/ui/": 1, "/ui/tasks/x/events": 1, "/": 0, "/docs": 0, "/v2/tasks": 0, "/uix": 0} {
		if got := b.CookiesFor(path); len(got) != want {
			t.Errorf("%s: got the cookies %v, want %d", path, got, want)
		}
	}
}

// A browser may still have a cookie for all paths from an earlier version.
func TestAnEarlierCookieCountsUntilSigningInOrOut(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BehindProxy)
	token := w.SignedIn(apitest.Olga).CookiesFor(session.Path)[0].Value
	for _, tt := range []struct{ scheme, earlier, name string }{
		{"http", "ecs_session", "ecs_session"},
		{"https", "__Host-ecs_session", "__Secure-ecs_session"},
	} {
		header := []string{"Cookie", tt.earlier + "=" + token, "X-Forwarded-For", "192.0.2.1", "X-Forwarded-Proto", tt.scheme}
		w.Shows(w.Browser().Do(http.MethodGet, "/ui/cluster", "", header...), http.StatusOK, "olga")
		for _, path := range []string{"/ui/sign-in", "/ui/sign-out"} {
			a := w.Browser().Do(http.MethodPost, path, "key=alice&secret=a-secret", header...)
			set := (&http.Response{Header: a.Header}).Cookies()
			if len(set) != 2 || set[0].Name != tt.name || set[0].Path != session.Path ||
				set[1].Name != tt.earlier || set[1].Path != "/" || set[1].MaxAge >= 0 || set[1].Secure != (tt.scheme == "https") {
				t.Errorf("%s with %s: got %v, want the cookie for %s and the removal of the earlier one", path, tt.scheme, set, session.Path)
			}
		}
	}
}
