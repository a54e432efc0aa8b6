package task

import (
	"cmp"
	"strings"
	"time"
)

// StoredImagePrefix begins the names of the images that the cluster keeps in its object store.
const StoredImagePrefix = "ecs.internal/"

// IsStoredImage reports whether a reference names an image in the cluster's object store.
func IsStoredImage(ref string) bool { return strings.HasPrefix(ref, StoredImagePrefix) }

// StoredImage is what the name of a stored image meant when its task was accepted. It is zero for other images.
type StoredImage struct {
	Digest   string
	Platform string // one of Platforms
	// Saved means that the image has the saved files of a sandbox, and is not what Spec.Image names.
	Saved bool
	// NeedsHoles means that the image would exceed the size limit if the holes of its sparse files were filled.
	NeedsHoles bool
}

// AttributeHoles is the registration attribute that is "true" for a node that keeps the holes of sparse files when it
// unpacks a stored image.
const AttributeHoles = "keeps_holes"

// Platforms returns the platforms that a stored image can have. Each has an entry in Fields.
func Platforms() []string { return []string{"linux/amd64", "linux/arm64"} }

// AttributeStoredImages returns the registration attribute that is "true" for a node that runs stored images of a platform.
func AttributeStoredImages(platform string) string {
	return "stored_images_" + strings.TrimPrefix(platform, "linux/")
}

func storedImageField(platform string) Field {
	without := "can't run stored images for " + platform
	return Field{Name: "image", Since: 8, Used: func(t *Task) bool { return t.Spec.Stored.Platform == platform },
		Attribute: AttributeStoredImages(platform),
		Without:   Phrase{One: without, Many: without, Detail: " (they need a machine of that platform with an agent of the current version)"}}
}

// SavedImageName is the name under which agents know the saved files of any sandbox.
const SavedImageName = StoredImagePrefix + "saved-sandbox"

// PinnedImage returns the reference under which agents report that they have the image. For a stored image it
// includes the digest, because the name means something else for each owner and after each push.
func (s *Spec) PinnedImage() string {
	if s.Stored.Saved {
		return SavedImageName + "@" + s.Stored.Digest
	}
	if s.Stored.Digest == "" || strings.Contains(s.Image, "@") {
		return s.Image
	}
	return s.Image + "@" + s.Stored.Digest
}

// ImagePin identifies the one image that all items of a batch run, wherever its tag points later. The zero value means
// that no item has looked up the tag yet.
type ImagePin struct {
	// Digest is the image's digest in its registry, which covers all its platforms. A local image has one only if
	// Docker Engine has pulled or pushed it.
	Digest string
	// LocalID is the ID of a local image in Docker Engine, and is empty for an image from a registry.
	LocalID string
}

// IsZero reports whether no image is pinned.
func (p ImagePin) IsZero() bool { return p == ImagePin{} }

// String returns the digest that users see.
func (p ImagePin) String() string { return cmp.Or(p.Digest, p.LocalID) }

// ImageKey lets an agent fetch a stored image. It is the random id of the image's configuration, which callers never
// see. It is valid as the tag of an image.
type ImageKey string

// BuildLabel marks the sandbox in which a template is built, and has the id of the build.
const BuildLabel = "ecs.internal/build"

// LongestBuild is how long the build of a template may take.
const LongestBuild = time.Hour
