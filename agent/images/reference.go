package images

import (
	"fmt"
	"strings"

	refs "github.com/distribution/reference"

	"ecs/agent/runtime"
	"ecs/internal/registry"
	"ecs/internal/task"
)

// reference is an image reference in the forms for people, the engine and the registry.
type reference struct {
	asked string
	// local lists the names under which the engine may have a local image. They are fully qualified, so the engine
	// can't take them for an image id.
	local []string
	// registry and path are the two parts of the repository's name, such as "docker.io" and "library/alpine".
	registry, path string
	// version is a tag, or a digest if digested is set.
	version  string
	digested bool
}

// parse parses a reference. An error is a *runtime.Failure.
func (c Config) parse(asked string) (reference, error) {
	named, err := refs.ParseNormalizedNamed(asked)
	if err != nil {
		return reference{}, &runtime.Failure{
			Outcome: task.ImageNotFound,
			Reason: fmt.Sprintf("%q is not an image reference; write name:tag, registry/name:tag or "+
				"registry/name@sha256:digest", asked),
			Err: err,
		}
	}
	named = refs.TagNameOnly(named)
	ref := reference{asked: asked, local: []string{named.String()},
		registry: refs.Domain(named), path: refs.Path(named)}
	switch versioned := named.(type) {
	case refs.Digested: // With a digest, the tag has no meaning.
		ref = ref.pinned(versioned.Digest().String())
	case refs.Tagged:
		ref.version = versioned.Tag()
	}
	if c.DefaultRegistry != "" && isShort(named, asked) {
		if !strings.HasPrefix(asked, "library/") {
			ref.path = strings.TrimPrefix(ref.path, "library/")
		}
		// The default registry may include a path.
		ref.registry, ref.path, _ = strings.Cut(c.DefaultRegistry+"/"+ref.path, "/")
		ref.local = append(ref.local, ref.String())
	}
	return ref, nil
}

// isShort reports whether the reference has no registry.
func isShort(named refs.Named, asked string) bool {
	if refs.Domain(named) != registry.DockerHub {
		return false
	}
	first, _, _ := strings.Cut(asked, "/")
	return first == asked || !strings.Contains(first, ".")
}

// String returns the full reference, as the registry is asked for it.
func (r reference) String() string {
	if r.digested {
		return r.at(r.version)
	}
	return r.repository() + ":" + r.version
}

// at returns the name of the image with a digest in the reference's repository, as the engine writes it.
func (r reference) at(digest string) string { return r.repository() + "@" + digest }

// pinned returns the reference with a digest in the place of its tag.
func (r reference) pinned(digest string) reference {
	r.version = digest
	r.digested = true
	return r
}

// repository returns the canonical name of the reference's repository.
func (r reference) repository() string { return r.registry + "/" + r.path }

// RepositoryOf returns the registry and the path at which Ensure looks for an image, without its tag or digest, such as
// docker.io/library/busybox. It returns "" for an invalid reference.
func (i *Images) RepositoryOf(image string) string {
	ref, err := i.cfg.parse(image)
	if err != nil {
		return ""
	}
	return ref.repository()
}
