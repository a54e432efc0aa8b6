package gce

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"cloud.google.com/go/auth/credentials"
	"google.golang.org/api/compute/v1"
	"google.golang.org/api/option"
)

const (
	// quotaProjectVariable is how Google's libraries let a user choose the quota project.
	quotaProjectVariable = "GOOGLE_CLOUD_QUOTA_PROJECT"
	signIn               = "gcloud auth application-default login"
)

// login returns the options for using the application default credentials with a project.
// tokenURL replaces Google's OAuth server if it is not empty.
//
// Google counts a user's requests against a quota project, in which the APIs must be enabled.
// gcloud stores the project that was its default at the login, which is often an unrelated one.
// A service account needs no quota project.
func login(project, tokenURL string) ([]option.ClientOption, error) {
	creds, err := credentials.DetectDefault(&credentials.DetectOptions{Scopes: []string{compute.CloudPlatformScope}, TokenURL: tokenURL})
	if err != nil && strings.Contains(err.Error(), "could not find default credentials") { // the library has no type for it
		return nil, fmt.Errorf("this machine has no credentials for Google Cloud. Run: %s", signIn)
	}
	if err != nil {
		return nil, fmt.Errorf("read the credentials for Google Cloud: %w. Correct GOOGLE_APPLICATION_CREDENTIALS if it is set, or run: %s", err, signIn)
	}
	options := []option.ClientOption{option.WithAuthCredentials(creds)}
	var file struct{ Type string }
	if json.Unmarshal(creds.JSON(), &file) == nil && file.Type == "authorized_user" && os.Getenv(quotaProjectVariable) == "" {
		options = append(options, option.WithQuotaProject(project))
	}
	return options, nil
}
