package images

import (
	"fmt"
	"strings"

	refs "github.com/distribution/reference"
	"github.com/google/go-containerregistry/pkg/name"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// dockerHub is its name in references. Its registry has another host name.
const dockerHub = "docker.io"

// reference is an image reference in the forms for people, the engine and the registry.
type reference struct {
	asked string
	// local are the names under which the engine may have a local image. They are fully
	// qualified, so the engine can't take them for an image id.
	local  []string
	remote name.Reference
}

// parse parses a reference. An error is a *runtime.Failure.
func (c Config) parse(asked string) (reference, error) {
	named, err := refs.ParseNormalizedNamed(asked)
	if err != nil {
		return reference{}, &runtime.Failure{
			Outcome: task.ImageNotFound,
			Reason:  fmt.Sprintf("%q is not an image reference; write name:tag, registry/name:tag or registry/name@sha256:digest", asked),
			Err:     err,
		}
	}
	ref := reference{asked: asked}
	local := refs.TagNameOnly(named).String()
	remote := local
	if d, ok := named.(refs.Digested); ok {
		// With a digest, the tag has no meaning.
		remote = refs.TrimNamed(named).String() + "@" + d.Digest().String()
	}
	ref.local = []string{local}
	if c.DefaultRegistry != "" && short(named, asked) {
		_, rest, _ := strings.Cut(remote, "/")
		if !strings.HasPrefix(asked, "library/") {
			rest = strings.TrimPrefix(rest, "library/")
		}
		remote = c.DefaultRegistry + "/" + rest
		ref.local = append(ref.local, remote)
	}
	if ref.remote, err = name.ParseReference(remote, name.WeakValidation); err != nil {
		return reference{}, &runtime.Failure{
			Outcome: task.ImageNotFound,
			Reason:  fmt.Sprintf("%q is not a valid image reference for a registry", asked),
			Err:     err,
		}
	}
	return ref, nil
}

// short reports whether the reference has no registry.
func short(named refs.Named, asked string) bool {
	if refs.Domain(named) != dockerHub {
		return false
	}
	first, _, _ := strings.Cut(asked, "/")
	return first == asked || !strings.Contains(first, ".")
}

// at returns the name of the image with a digest in the reference's repository, as the
// engine writes it.
func (r reference) at(digest string) string { return r.repository() + "@" + digest }

// pinned returns the reference with a digest in the place of its tag.
func (r reference) pinned(digest string) reference {
	r.remote = r.remote.Context().Digest(digest)
	return r
}

// repository returns the canonical name of the reference's repository.
func (r reference) repository() string {
	repo := r.remote.Context()
	host := repo.RegistryStr()
	if host == name.DefaultRegistry {
		host = dockerHub
	}
	return host + "/" + repo.RepositoryStr()
}

// registry returns the name of the reference's registry for people.
func (r reference) registry() string {
	host, _, _ := strings.Cut(r.repository(), "/")
	return host
}

func (r reference) digested() bool {
	_, ok := r.remote.(name.Digest)
	return ok
}
