package join_test

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	mathbig "math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestJoinTokensAreListedAndWithdrawn(t *testing.T) {
	w := apitest.NewWorld(t)
	issue := func() (token, id string) {
		made := apitest.DecodeAs[api.IssuedToken](t, w.Do(http.MethodPost, "/v2/join/tokens", `{"role":"agent"}`))
		return made.Token, apitest.TokenID(t, made.Token)
	}
	join := func(token string) apitest.Answer {
		return w.Do(http.MethodPost, "/v2/join", fmt.Sprintf(`{"token":%q,"role":"agent","request":"r"}`, token), "Authorization", "")
	}
	used, usedID := issue()
	in := apitest.DecodeAs[api.Admitted](t, join(used))
	back, backID := issue()
	for range 2 {
		if a := w.Do(http.MethodDelete, "/v2/join/tokens/"+backID[:12], ""); a.Status != http.StatusOK || apitest.DecodeAs[api.Token](t, a).State != api.TokenWithdrawn {
			t.Errorf("got %d %s", a.Status, a.Body)
		}
	}
	w.Problem(join(back), http.StatusForbidden, api.CodeToken)
	w.Problem(w.Do(http.MethodDelete, "/v2/join/tokens/"+usedID, ""), http.StatusConflict, api.CodeStale)
	w.Problem(w.Do(http.MethodDelete, "/v2/join/tokens/"+strings.Repeat("0", 64), ""), http.StatusNotFound, api.CodeNotFound)
	for _, bad := range []string{"abc", "zzzzzzzz", strings.Repeat("a", 65)} {
		w.Problem(w.Do(http.MethodDelete, "/v2/join/tokens/"+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
	_, openID := issue()
	w.Apply(state.PutToken{Token: access.Token{Hash: [32]byte{7}, Role: "agent", CreatedBy: "gone", ExpiresAt: time.Now().Add(time.Minute)}})
	a := w.Do(http.MethodGet, "/v2/join/tokens", "")
	states := make(map[string]string)
	for _, v := range apitest.DecodeAs[api.TokenList](t, a).Tokens {
		states[v.ID] = v.State
		if v.ID == usedID && v.Node != in.Node {
			t.Errorf("got %+v, want the node that joined with it", v)
		}
	}
	void := "07" + strings.Repeat("0", 62)
	for id, want := range map[string]string{usedID: api.TokenUsed, backID: api.TokenWithdrawn, openID: api.TokenOpen, void: api.TokenVoid} {
		if states[id] != want {
			t.Errorf("token %s is %q, want %s", id, states[id], want)
		}
	}
	if strings.Contains(string(a.Body), used) {
		t.Errorf("got %s, which contains a token", a.Body)
	}
	w.Problem(w.Do(http.MethodGet, "/v2/join/tokens", "", "Authorization", apitest.Basic(apitest.Olga, "o-secret")), http.StatusForbidden, api.CodeForbidden)
	w.Problem(w.Do(http.MethodDelete, "/v2/join/tokens/"+openID, "", "Authorization", apitest.Basic(apitest.Olga, "o-secret")), http.StatusForbidden, api.CodeForbidden)
}

func TestJoinTokenAdmitsOneNode(t *testing.T) {
	w := apitest.NewWorld(t)
	a := w.Do(http.MethodPost, "/v2/join/tokens", `{"role":"agent"}`)
	if a.Status != http.StatusCreated {
		t.Fatalf("got %d %s", a.Status, a.Body)
	}
	made := apitest.DecodeAs[api.IssuedToken](t, a)
	if left := time.Until(made.ExpiresAt); left < 14*time.Minute || left > api.DefaultTokenTTL {
		t.Errorf("got %v left", left)
	}
	join := func(role, request string) apitest.Answer {
		return w.Do(http.MethodPost, "/v2/join", fmt.Sprintf(`{"token":%q,"role":%q,"request":%q}`, made.Token, role, request), "Authorization", "")
	}
	w.Problem(join(api.NodeControl, "r"), http.StatusForbidden, api.CodeToken)
	first := join(api.NodeAgent, "r")
	if first.Status != http.StatusCreated || apitest.DecodeAs[api.Admitted](t, first).SealKey != "" {
		t.Fatalf("got %d %s", first.Status, first.Body)
	}
	if again := join(api.NodeAgent, "r"); string(again.Body) != string(first.Body) {
		t.Errorf("got another answer %s to the same request", again.Body)
	}
	w.Problem(join(api.NodeAgent, "another"), http.StatusForbidden, api.CodeToken)
	unknown := api.JoinToken{Secret: [32]byte{9}}
	w.Problem(w.Do(http.MethodPost, "/v2/join", fmt.Sprintf(`{"token":%q,"role":"agent","request":"r"}`, unknown)), http.StatusForbidden, api.CodeToken)
	p := w.Problem(w.Do(http.MethodPost, "/v2/join", `{"token":"x","role":"root","color":1}`), http.StatusBadRequest, api.CodeInvalidTask)
	if len(p.Errors) != 4 {
		t.Errorf("got %+v, want faults for token, role, request and color", p.Errors)
	}
	w.Problem(w.Do(http.MethodPost, "/v2/join/tokens", `{"role":"agent","ttl":"8761h"}`), http.StatusBadRequest, api.CodeInvalidTask)
	w.Problem(w.Do(http.MethodPost, "/v2/join/tokens", `{"role":"agent"}`, "Authorization", apitest.Basic(apitest.Olga, "o-secret")), http.StatusForbidden, api.CodeForbidden)
}

// Invented tokens cause no signatures and no log entries, and no more requests to the
// leader than an address may guess secrets.
func TestInventedTokensWriteNothing(t *testing.T) {
	w := apitest.NewWorld(t)
	index := w.Snapshot().Index()
	join := func(secret int) apitest.Answer {
		unknown := api.JoinToken{Secret: sha256.Sum256(fmt.Append(nil, secret))}
		return w.Do(http.MethodPost, "/v2/join", fmt.Sprintf(`{"token":%q,"role":"agent","request":"r"}`, unknown), "Authorization", "")
	}
	tried, a := 0, join(0)
	for ; a.Status != http.StatusTooManyRequests && tried < 5*auth.Guesses().Burst; tried++ {
		w.Problem(a, http.StatusForbidden, api.CodeToken)
		a = join(tried + 1)
	}
	w.Excess(a, api.CodeRateLimited, auth.LimitGuesses)
	if now := w.Snapshot().Index(); now != index || w.Syncs != tried || tried < auth.Guesses().Burst {
		t.Errorf("%d invented tokens caused %d log entries and %d requests to the leader", tried, now-index, w.Syncs)
	}
	// A valid token is accepted in spite of the limit.
	made := apitest.DecodeAs[api.IssuedToken](t, w.Do(http.MethodPost, "/v2/join/tokens", `{"role":"agent"}`))
	if a := w.Do(http.MethodPost, "/v2/join", fmt.Sprintf(`{"token":%q,"role":"agent","request":"r"}`, made.Token)); a.Status != http.StatusCreated {
		t.Errorf("got %d %s", a.Status, a.Body)
	}
}

// Wrong identities of instances are limited like invented tokens.
func TestWrongIdentitiesAreLimited(t *testing.T) {
	w := apitest.NewWorld(t)
	join := func(identity string) apitest.Answer {
		return w.Do(http.MethodPost, "/v2/join", fmt.Sprintf(`{"identity":%q,"role":"agent","request":"r"}`, identity), "Authorization", "")
	}
	for range 2 * auth.Guesses().Burst {
		if a := join("good"); a.Status != http.StatusCreated {
			t.Fatalf("got %d %s", a.Status, a.Body)
		}
	}
	tried, a := 0, join("bad")
	for ; a.Status != http.StatusTooManyRequests && tried < 5*auth.Guesses().Burst; tried++ {
		w.Problem(a, http.StatusForbidden, api.CodeToken)
		a = join("bad")
	}
	w.Excess(a, api.CodeRateLimited, auth.LimitGuesses)
	both := fmt.Sprintf(`{"token":%q,"identity":"good","role":"agent","request":"r"}`, api.JoinToken{})
	w.Problem(w.Do(http.MethodPost, "/v2/join", both), http.StatusBadRequest, api.CodeInvalidTask)
}

func TestJoinNeedsHTTPS(t *testing.T) {
	w := apitest.NewWorld(t)
	for remote, want := range map[string]int{"192.0.2.1:5": http.StatusForbidden, "127.0.0.1:5": http.StatusBadRequest, "[::1]:5": http.StatusBadRequest, "": http.StatusForbidden} {
		r := httptest.NewRequest(http.MethodPost, "/v2/join", strings.NewReader(`{}`))
		r.RemoteAddr = remote
		rec := httptest.NewRecorder()
		w.Handler.ServeHTTP(rec, r)
		if rec.Code != want {
			t.Errorf("%q: got %d, want %d", remote, rec.Code, want)
		}
	}
}

func TestCertificatesAreRevokedAndListed(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, body := range []string{`{"node":"a1"}`, `{"serial":"ab12"}`} {
		a := w.Do(http.MethodPost, "/v2/revocations", body)
		if v := apitest.DecodeAs[api.Revocation](t, a); a.Status != http.StatusCreated || v.RevokedBy != apitest.Root || v.RevokedAt.IsZero() {
			t.Errorf("%s: got %d %s", body, a.Status, a.Body)
		}
	}
	if list := apitest.DecodeAs[api.RevocationList](t, w.Do(http.MethodGet, "/v2/revocations", "")); len(list.Revocations) != 2 {
		t.Errorf("got %+v", list)
	}
	for _, bad := range []string{`{}`, `{"node":"n","serial":"ab"}`, `{"serial":"XY"}`, `{"serial":"00"}`, `{"serial":"` + strings.Repeat("a", 41) + `"}`, `{"node":"n","why":1}`} {
		w.Problem(w.Do(http.MethodPost, "/v2/revocations", bad), http.StatusBadRequest, api.CodeInvalidTask)
	}
}

// Revocations by name or in another notation are converted to what certificates contain.
// Revocations that would match no certificate are refused.
func TestRevocationsMatchCertificates(t *testing.T) {
	w := apitest.NewWorld(t)
	w.ClusterInfo.Members[0].Name = "control-1"
	w.ClusterInfo.Members = append(w.ClusterInfo.Members, api.Member{ID: "c2", Name: "both", Role: "control"})
	w.Apply(state.Register{Node: task.Node{ID: "a2", Name: "both", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30}}})
	revoke := func(body string) apitest.Answer { return w.Do(http.MethodPost, "/v2/revocations", body) }
	for body, want := range map[string]api.Revocation{
		`{"serial":"0a3f"}`:                 {Serial: "a3f"}, // as openssl x509 -serial prints it
		`{"serial":"00:FE:01"}`:             {Serial: "fe01"},
		`{"node":"agent-1"}`:                {Node: "a1"}, // a name
		`{"node":"control-1"}`:              {Node: "c1"},
		`{"node":"c1"}`:                     {Node: "c1"},
		`{"node":"long-gone","force":true}`: {Node: "long-gone"},
	} {
		a := revoke(body)
		if got := apitest.DecodeAs[api.Revocation](t, a); a.Status != http.StatusCreated || got.Node != want.Node || got.Serial != want.Serial {
			t.Errorf("%s: got %d %s, want %+v", body, a.Status, a.Body, want)
		}
	}
	if w.Snapshot().RevokedSerial(pki.SerialOf(&x509.Certificate{SerialNumber: mathbig.NewInt(0xa3f)})) == nil {
		t.Error("the certificate with the serial number 0xa3f is still valid")
	}
	w.Problem(revoke(`{"node":"agent-7"}`), http.StatusNotFound, api.CodeNotFound)
	w.Problem(revoke(`{"node":"both"}`), http.StatusBadRequest, api.CodeBadRequest)
	w.Problem(revoke(`{"node":"both","force":true}`), http.StatusBadRequest, api.CodeBadRequest)

	// A node that was admitted but never connected is known by the token that it used.
	made := apitest.DecodeAs[api.IssuedToken](t, w.Do(http.MethodPost, "/v2/join/tokens", `{"role":"agent"}`))
	in := apitest.DecodeAs[api.Admitted](t, w.Do(http.MethodPost, "/v2/join", fmt.Sprintf(`{"token":%q,"role":"agent","request":"r"}`, made.Token)))
	if a := revoke(fmt.Sprintf(`{"node":%q}`, in.Node)); a.Status != http.StatusCreated {
		t.Errorf("got %d %s for a node that was admitted", a.Status, a.Body)
	}
}
