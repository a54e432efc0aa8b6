package hint

import (
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestAReasonLosesOnlyTheNamesOfFields(t *testing.T) {
	got := WithoutFields("check the username and password (creds / registry_auth) and the account")
	if want := "check the username and password and the account"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCredentialsAreSuggestedWhereTheyCanHelp(t *testing.T) {
	for _, tt := range []struct {
		outcome, reason string
		had, want       bool
	}{
		{api.OutcomeImageNotFound, "image a of registry r is missing or private; pass registry credentials", false, true},
		{api.OutcomeImageUnavailable, "its rate limit is reached (429); try again later or pass registry credentials", false, true},
		{api.OutcomeImageUnavailable, "its rate limit is reached (429); try again later or pass registry credentials", true, false},
		{api.OutcomeImageDenied, "registry r denies access", true, true},
		{api.OutcomeImageNotFound, "registry r has no image a; check its name and tag", false, false},
		{api.OutcomeImageUnavailable, "it refuses connections", false, false},
	} {
		got := For(&api.Task{Outcome: tt.outcome, Reason: tt.reason, Spec: api.Spec{HasRegistryAuth: tt.had}}, nil)
		named := len(got) == 1 && strings.Contains(got[0].Flag, "--with-registry-auth") && strings.Contains(got[0].Field, "registry_auth")
		if named != tt.want {
			t.Errorf("%s, with credentials: %v: got %v, want the flag and the field: %v", tt.reason, tt.had, got, tt.want)
		}
	}
}
