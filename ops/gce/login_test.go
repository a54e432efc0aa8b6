package gce

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/api/option"

	"ecs/internal/gce"
	gcefake "ecs/test/fake/gce"
)

// userLogin returns the options of a user who has signed in to the fake with gcloud.
func userLogin(t *testing.T, refreshToken string) []option.ClientOption {
	t.Helper()
	file := filepath.Join(t.TempDir(), "credentials.json")
	text := fmt.Sprintf(`{"type": "authorized_user", "client_id": "i", "client_secret": "s", "refresh_token": %q, "quota_project_id": "last-years-project"}`, refreshToken)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", file)
	options, err := login("demo-project", os.Getenv(gce.EndpointVariable)+"/token")
	if err != nil {
		t.Fatal(err)
	}
	return options
}

func TestAUsersLogin(t *testing.T) {
	for name, c := range map[string]struct {
		token, chosenProject string
		want                 []string
	}{
		"with another quota project in its file": {gcefake.RefreshToken, "", nil},
		"with a quota project on purpose":        {gcefake.RefreshToken, "billed-project", []string{"gcloud services enable", "--project billed-project"}},
		"that has expired":                       {"old", "", []string{"invalid_grant", "gcloud auth application-default login"}},
	} {
		t.Run(name, func(t *testing.T) {
			newCloud(t, gcefake.Config{})
			t.Setenv(quotaProjectVariable, c.chosenProject)
			d, options := deployment(t, ""), userLogin(t, c.token)
			clients, err := newClients(t.Context(), options...)
			if err != nil {
				t.Fatal(err)
			}
			// A refusal that is repeated would reach this limit.
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			_, err = New(clients, d, func(string) {}).Create(ctx, packages(t, "1.0"), true)
			if wantError(t, err, c.want...); c.want == nil && err != nil {
				t.Error(err)
			}
		})
	}
}
