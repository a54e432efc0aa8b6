package api

import (
	"errors"
	"fmt"
	"strings"

	"github.com/distribution/reference"

	"ecs/internal/access"
)

// dockerHub is the registry of names without one, unless the agents have another.
const dockerHub = "docker.io"

// Registries are those from which images may come.
type Registries struct {
	// Allowed are hosts with an optional port and path, as ParseRegistry returns them. Nil: all.
	Allowed []string
	// Default is the agents' --default-registry; empty: Docker Hub.
	Default string
}

// ParseRegistry parses HOST[:PORT][/PATH] and returns the form in which images name it.
func ParseRegistry(text string) (string, error) {
	entry := strings.ToLower(strings.TrimRight(text, "/")) // as images have to be
	if strings.Contains(entry, "://") {
		return "", errors.New("must not begin with a scheme such as https://")
	}
	ref, err := reference.ParseNormalizedNamed(entry + "/image")
	host, path, _ := strings.Cut(entry, "/")
	if err != nil || reference.Domain(ref) == dockerHub && !strings.HasSuffix(host, dockerHub) {
		return "", errors.New("must be HOST[:PORT][/PATH], such as 127.0.0.1:5000 or registry.example.com/team")
	}
	if path == "" {
		return reference.Domain(ref), nil
	}
	return reference.Domain(ref) + "/" + path, nil
}

// repositoryOf returns registry and path of a valid reference, without tag and digest. A name without
// a registry means the default one, also if the image is only on a node: nobody can tell before the
// task is placed. An agent reads names in the same way (agent/images).
func (r Registries) repositoryOf(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil { // impossible: the request was checked
		return ""
	}
	first, _, hasSlash := strings.Cut(image, "/")
	if r.Default == "" || r.Default == dockerHub || reference.Domain(named) != dockerHub || hasSlash && strings.Contains(first, ".") {
		return named.Name()
	}
	path := reference.Path(named)
	if first != "library" {
		path = strings.TrimPrefix(path, "library/")
	}
	return r.Default + "/" + path
}

// refuse returns why the images of a repository may not run for anybody, or "".
func (r Registries) refuse(repository string) string {
	if !access.InRegistries(r.Allowed, repository) {
		return fmt.Sprintf("%s is not allowed in this cluster, only images of %s (whoever operates the control nodes can change this with their setting registries)",
			repository, strings.Join(r.Allowed, ", "))
	}
	return ""
}
