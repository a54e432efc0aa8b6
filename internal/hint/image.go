package hint

import (
	"strings"

	"ecs/proto/api"
)

// forImage returns a hint for a task that did not get its image. Agents speak of credentials in
// general words, because they don't know whether the caller uses ecsctl or HTTP.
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
