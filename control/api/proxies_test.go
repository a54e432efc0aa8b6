package api_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ecs/control/limit"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// Behind a proxy, limits and guesses are counted for each client. A join token must not
// be sent unencrypted, even if the proxy is on this machine.
func TestCallersBehindAProxyAreToldApart(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BehindProxy, limited(limit.Limits{AddressRate: 1}))
	ask := func(from string) int {
		return w.Do(http.MethodGet, "/v2/tasks", "", "X-Forwarded-For", from, "Authorization", "").Status
	}
	if one, again, other := ask("198.51.100.1"), ask("198.51.100.1"), ask("198.51.100.2"); one != 401 || again != 429 || other != 401 {
		t.Errorf("got %d, %d and %d for another address, want 401, 429, 401", one, again, other)
	}
	join := func(header ...string) apitest.Answer { return w.Do(http.MethodPost, "/v2/join", `{}`, header...) }
	w.Problem(join("X-Forwarded-For", "198.51.100.3"), http.StatusForbidden, api.CodeForbidden)
	w.Problem(join("X-Forwarded-For", "198.51.100.3", "X-Forwarded-Proto", "http"), http.StatusForbidden, api.CodeForbidden)
	w.Problem(join("X-Forwarded-For", "198.51.100.3", "X-Forwarded-Proto", "https"), http.StatusBadRequest, api.CodeInvalidTask)

	// Without trusted proxies the headers are ignored.
	r := httptest.NewRequest(http.MethodPost, "/v2/join", strings.NewReader(`{}`))
	r.RemoteAddr = "192.0.2.1:5"
	r.Header.Set("X-Forwarded-For", "127.0.0.1")
	r.Header.Set("X-Forwarded-Proto", "https")
	rec := httptest.NewRecorder()
	apitest.NewWorld(t).Handler.ServeHTTP(rec, r)
	if rec.Code != http.StatusForbidden {
		t.Errorf("got %d for a client that claims to be on this machine", rec.Code)
	}
}
