package runtime

import (
	"context"
	"errors"
	"io"
	"net/netip"

	"ecs/internal/task"
)

// ErrNoImage is returned by ImageStore.Inspect for an image that the engine does not have.
var ErrNoImage = errors.New("no such image on this engine")

// ErrImageInUse is returned by ImageStore.Remove for an image that a container uses.
var ErrImageInUse = errors.New("a container uses the image")

// ImageStore is the engine's image store. Package images decides which images to pull and
// which tasks may use them.
type ImageStore interface {
	// Inspect looks up an image by its name. Docker would also accept an image ID as ref, but Inspect does not. Inspect
	// returns ErrNoImage if there is no such image, and may return an *UnreadableImage.
	Inspect(ctx context.Context, ref string) (NodeImage, error)
	// InspectID is Inspect for the full ID of an image, which must not come from a task.
	InspectID(ctx context.Context, id string) (NodeImage, error)
	// Load loads an archive in the format of `docker save`. It has no time limit of its own. The error is a *Failure if
	// the engine cannot unpack the image.
	Load(ctx context.Context, archive io.Reader) error
	// Resolve returns the digest of ref. The engine asks the registry for it, using the task's own credentials (auth),
	// which may be nil. Resolve returns the same kinds of errors as Pull.
	Resolve(ctx context.Context, ref string, auth *task.RegistryAuth) (digest string, err error)
	// Pull fetches an image with the task's own credentials. ref has the form repository@digest. Pull creates no tag,
	// and gives up when ctx ends. If the cause of an error is known, the error is a *Failure. Its Reason leaves out the
	// image's name, unless the pull has timed out.
	//
	// Whenever data arrives, Pull calls progress with two byte counts: the bytes received so far, and the total size of
	// the layers whose download has begun.
	Pull(ctx context.Context, ref string, auth *task.RegistryAuth, progress func(arrived, size int64)) error
	// PullSettings returns the engine's current settings for pulls.
	PullSettings(ctx context.Context) (PullSettings, error)
	// List returns the names of the engine's tagged images, in the form repository:tag.
	List(ctx context.Context) ([]string, error)
	// HasRepository reports whether the engine has an image named repository@digest, for any digest. repository must be
	// a full name, such as "docker.io/library/busybox".
	HasRepository(ctx context.Context, repository string) (bool, error)
	// Remove removes a reference, which is repository@digest or a tag. It returns ErrNoImage if the engine does not
	// have the reference, and ErrImageInUse if a container uses the image.
	Remove(ctx context.Context, ref string) error
}

// PullSettings say which registries an engine trusts, and which images it can unpack.
type PullSettings struct {
	Version string // Version is the engine's version.
	NoZstd  bool   // NoZstd means that the engine can't unpack layers that are compressed with zstd.
	// LayerDirs is a pattern for filepath.Glob that matches the directories of the engine's unpacked layers. It is set
	// only if the agent can unpack layers directly into these directories. That requires an engine that uses overlayfs
	// and does not remap user ids.
	LayerDirs string
	// Insecure and InsecureNetworks list the registries that the engine uses without a valid certificate or without
	// TLS. Each element of Insecure has the form "host" or "host:port".
	Insecure         []string
	InsecureNetworks []netip.Prefix
	// CertsDir contains one subdirectory for each registry that needs its own certificates. CertsDir is empty if the
	// engine has no such directory.
	CertsDir string
	Mirrors  []string // Mirrors are the URLs that the engine tries before Docker Hub.
	// These are the engine's proxy settings, in the format of the usual environment variables. The engine replaces the
	// credentials in them by "xxxxx".
	HTTPProxy, HTTPSProxy, NoProxy string
}

// NodeImage describes an image that this node has, from any source.
type NodeImage struct {
	ID       string
	Platform string // Platform has the form "linux/amd64".
	Bytes    int64  // Bytes is the size on disk, including layers that are shared with other images.
	Tagged   bool   // Tagged is true if the image has a tag other than those that agents make.
	// DiffIDs lists the digests of the uncompressed layers, the lowest first. It is set only for an image in the
	// engine, and must not be changed.
	DiffIDs []string
	// RepoDigests has the full names, as repository@digest, under which the engine has pulled or pushed the image. It
	// must not be changed.
	RepoDigests []string
}
