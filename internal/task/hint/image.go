package hint

import (
	"strings"

	"ecs/proto/api"
)

// WithoutFields returns the reason of a task without the names of the HTTP API's fields for
// credentials. They don't help a user of ecsctl, who gets the flags from For.
func WithoutFields(reason string) string {
	return strings.ReplaceAll(reason, " (creds / registry_auth)", "")
}

// forImage returns a hint for a task that did not get its image.
func forImage(t *api.Task) []Hint {
	const (
		flags = "--with-registry-auth after `docker login`, or --registry-user"
		field = `"registry_auth":{"username":"...","password":"..."}`
	)
	switch {
	case t.Outcome == api.OutcomeImageDenied:
		return []Hint{{"the credentials may be wrong or expired", flags + ", with an account that may pull the image", `other credentials in "registry_auth"`}}
	case !t.Spec.HasRegistryAuth && strings.Contains(t.Reason, "pass registry credentials"):
		return []Hint{{"the task had no credentials for the registry", flags, field}}
	}
	return nil
}
