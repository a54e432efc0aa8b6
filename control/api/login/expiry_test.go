package login_test

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"testing"
	"time"

	"ecs/control/cluster/settings"
	"ecs/internal/portdomain"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func withPortDomain(c *apitest.Config) {
	policy := &settings.Policy{E2B: settings.DefaultE2B()}
	policy.Ports.Domain, _ = portdomain.Parse("localhost")
	c.Policy = func() *settings.Policy { return policy }
}

func TestLinksAndTokensEndWithTheirLogin(t *testing.T) {
	w := newWorld(t, withPortDomain)
	c := w.logIn(ann)
	var box struct{ SandboxID, EnvdAccessToken, TrafficAccessToken string }
	if err := json.Unmarshal(w.Want(201, "", "POST", "/v2/sandboxes", "{}", asE2B(c)...), &box); err != nil {
		t.Fatal(err)
	}
	link := succeeds[api.PortLink](w, "POST", "/v2/tasks/"+box.SandboxID+"/ports/8000/link", `{"expires_in":"24h"}`, as(c)...)
	if !link.ExpiresAt.Equal(c.ExpiresAt) {
		t.Errorf("the link expires at %s, want the end of the login at %s", link.ExpiresAt, c.ExpiresAt)
	}
	sum := sha256.Sum256([]byte("/a:read::" + box.EnvdAccessToken))
	signed := "/files?path=/a&signature=v1_" + url.QueryEscape(base64.RawStdEncoding.EncodeToString(sum[:]))
	inBox := func(token string) []string { return []string{"E2b-Sandbox-Id", box.SandboxID, "X-Access-Token", token} }

	w.shift.Store(int64(54 * time.Minute))
	w.Want(200, "", "GET", signed, "") // This comes first, so that the node has to search for the token.
	w.Want(200, "", "GET", "/files?path=/a", "", inBox(box.EnvdAccessToken)...)

	w.shift.Store(int64(time.Hour))
	w.Want(401, "expired", "GET", signed, "")
	endless := box.EnvdAccessToken[:strings.LastIndex(box.EnvdAccessToken, "..")]
	for _, token := range []string{box.EnvdAccessToken, endless, endless + "..zzzzzzz"} {
		w.Want(401, "expired", "GET", "/files?path=/a", "", inBox(token)...)
	}
	withTraffic := []string{"E2b-Sandbox-Id", box.SandboxID, "E2b-Traffic-Access-Token", box.TrafficAccessToken}
	w.Want(401, "expired", "GET", "/contexts", "", withTraffic...)
	w.Want(401, "expired", "GET", "/", "", append(withTraffic, "E2b-Sandbox-Port", "8000")...)
}

// logInBriefly returns a credential that has at least so much time left, and at most a second more.
func (w *world) logInBriefly(left time.Duration) api.Credential {
	w.shift.Store(int64(left + time.Second - time.Hour))
	defer w.shift.Store(0)
	return w.logIn(ann)
}

func TestAnOpenRequestEndsWithItsLoginUnlessThatIsRenewed(t *testing.T) {
	w := newWorld(t)
	renewed := w.logIn(ann)
	id := succeeds[api.Task](w, "POST", "/v2/tasks", apitest.Hello, as(renewed)...).ID
	// On a busy machine, a credential may expire before its request arrives.
	var brief api.Credential
	for left, hasArrived := 200*time.Millisecond, false; !hasArrived; left *= 2 {
		brief = w.logInBriefly(left)
		answer := w.Do("GET", "/v2/tasks/"+id+"?wait=30s", "", as(brief)...)
		hasArrived = w.Problem(answer, 401, api.CodeUnauthorized).Renew
	}
	expired := w.GoClient(api.WithCredentials(func(context.Context) (string, string) { return brief.Key, brief.Secret }))
	if _, err := expired.Wait(t.Context(), id); !errors.Is(err, &api.Problem{Code: api.CodeUnauthorized}) {
		t.Errorf("without a renewal: got %v", err)
	}

	for left := 200 * time.Millisecond; ; left *= 2 {
		brief = w.logInBriefly(left)
		ctx, cancel := context.WithCancel(t.Context())
		requests := 0
		renewing := w.GoClient(api.WithCredentials(func(context.Context) (string, string) {
			if requests++; requests == 1 {
				return brief.Key, brief.Secret
			}
			if requests == 3 { // The second one has succeeded, and the wait goes on.
				cancel()
			}
			return renewed.Key, renewed.Secret
		}))
		_, err := renewing.Wait(ctx, id)
		cancel()
		if errors.Is(err, context.Canceled) {
			return
		}
		if err == nil || !strings.Contains(err.Error(), "the credential expired on") {
			t.Fatalf("with a renewal: got %v", err)
		}
	}
}
