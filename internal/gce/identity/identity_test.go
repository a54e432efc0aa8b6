package identity

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ecs/internal/gce"
	"ecs/test/fake/gce/machines/metadata"
)

func TestOnlyCompleteIdentitiesForThisRequestAreAccepted(t *testing.T) {
	signer, err := metadata.NewKeys()
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/oauth2/v3/certs", signer)
	google := httptest.NewServer(mux)
	defer google.Close()
	t.Setenv(gce.EndpointVariable, google.URL)
	v := NewVerifier()

	audience, now := Audience("prod", "agent", [32]byte{1}), time.Now()
	is := metadata.Instance{Project: "p1", Zone: "z1", Name: "n1", ID: 77, Account: "a@p1.iam.gserviceaccount.com"}
	want := Instance{Project: is.Project, Zone: is.Zone, Name: is.Name, ID: "77", Account: is.Account}
	claims := is.Claims(audience, now)
	sign := func(by *metadata.Keys, claims map[string]any) string {
		t.Helper()
		text, err := by.Sign(claims)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	good := sign(signer, claims)
	if got, err := v.Verify(t.Context(), good, audience); err != nil || got != want {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, other := range []string{Audience("prod", "control", [32]byte{1}), Audience("prod", "agent", [32]byte{2}), Audience("test", "agent", [32]byte{1})} {
		if _, err := v.Verify(t.Context(), good, other); err == nil {
			t.Errorf("an identity for %s is accepted for %s", audience, other)
		}
	}
	another, err := metadata.NewKeys()
	if err != nil {
		t.Fatal(err)
	}
	with := func(name string, value any) string {
		t.Helper()
		changed := maps.Clone(claims)
		changed[name] = value
		return sign(signer, changed)
	}
	for what, token := range map[string]string{"without the instance": with("google", nil), "expired": sign(signer, is.Claims(audience, now.Add(-2*time.Hour))),
		"with a foreign signature": sign(another, claims), "damaged": good[:len(good)-4], "empty": "",
		"of another issuer": with("iss", "https://example.com"), "for several audiences": with("aud", []string{audience, "x"}), "without an account": with("email", ""), "not verified": with("email_verified", false)} {
		if got, err := v.Verify(t.Context(), token, audience); err == nil {
			t.Errorf("an identity %s is accepted: %+v", what, got)
		}
	}
}
