package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/agent/images/fetch"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/registry"
	"ecs/internal/task"
)

const (
	// maxUnpacked limits the total unpacked size of the layers of one download, in bytes.
	maxUnpacked = 64 << 30
	// unpackedRatio estimates a layer's unpacked size divided by its compressed size. An estimate is needed because a
	// registry does not report unpacked sizes.
	unpackedRatio = 2
	// unusableTTL is how long the agent caches the error that an image is invalid. An error that may soon go away is
	// cached only for refusalTTL (20 seconds). That applies if the registry or Docker Engine has refused the image, or
	// if the registry's copy is damaged and a new push can repair it.
	unusableTTL = time.Hour
)

// puller downloads images from registries. It caches the errors of unusable images, because each further download would
// count against the registry's rate limit. Its methods are safe for concurrent use.
type puller struct {
	cfg        Config
	registries *registries
	fetcher    *fetch.Fetcher
	unusable   *lru.Cache[unusableKey, cachedError]
}

// unusableKey identifies a failed download. If the image is meant for Docker Engine, the key includes the engine's
// version, because a newer engine may accept the image.
type unusableKey struct{ name, caller, engine string }

// cachedError is the error of a download. Until it expires, later requests get this error without a new download.
type cachedError struct {
	err     error
	expires time.Time
}

// pull downloads the image that has the given digest. The registry must already have confirmed that the request may use
// the image.
func (p *puller) pull(ctx context.Context, ref reference, digest string, q Request, order fetch.Order) (
	runtime.NodeImage, error) {
	engine, err := p.cfg.Store.PullSettings(ctx)
	if err != nil {
		return runtime.NodeImage{}, err
	}
	order.Caller = p.registries.caller(q)
	key := unusableKey{name: order.Name, caller: order.Caller}
	if !order.Unpacked {
		key.engine = "Docker " + engine.Version
	}
	if last, _ := p.unusable.Get(key); time.Now().Before(last.expires) {
		return runtime.NodeImage{}, last.err
	}
	target, err := p.registries.target(ctx, ref, q)
	if err != nil {
		return runtime.NodeImage{}, err
	}

	var image runtime.NodeImage
	if len(target.Endpoints) == 0 {
		pull := fetch.EnginePull{Target: target, Auth: usableAuth(q.Auth), MaxBytes: p.cfg.MaxBytes}
		image, err = p.fetcher.PullByEngine(ctx, order, pull)
	} else {
		image, err = p.fetcher.Fetch(ctx, order, func(ctx context.Context, again bool) (fetch.Recipe, error) {
			from := p.registries.client.Open(target)
			if again {
				from = from.WithoutMirrors()
			}
			found, err := from.Image(ctx, digest, p.cfg.Platform, p.cfg.MaxBytes)
			if err == nil && !order.Unpacked && engine.NoZstd && slices.ContainsFunc(found.Layers, hasZstd) {
				err = needsZstd(ref, engine.Version)
			}
			return recipeOf(from, found, digest), err
		})
	}
	err = explainDownload(target, err)
	p.remember(key, err)
	return image, err
}

// remember caches the error of a download if another try would fail in the same way.
func (p *puller) remember(key unusableKey, err error) {
	e, known := errors.AsType[*registry.Error](err)
	if !known || e.Outcome == task.ImageUnavailable || errors.Is(err, registry.ErrResolveAgain) {
		return
	}
	duration := unusableTTL
	if e.Repairable || e.Outcome != task.ImageInvalid {
		duration = refusalTTL
	}
	p.unusable.Add(key, cachedError{err: err, expires: time.Now().Add(duration)})
}

func recipeOf(from *registry.Repository, image registry.Image, digest string) fetch.Recipe {
	r := fetch.Recipe{Digest: digest, Config: image.Config, MaxUnpacked: maxUnpacked}
	for i, l := range image.Layers {
		r.Layers = append(r.Layers, fetch.Layer{
			Wanted:   unpackstore.Wanted{Content: image.DiffIDs[i]},
			Copy:     func(ctx context.Context, to io.Writer) error { return from.CopyLayer(ctx, to, l) },
			Digest:   l.Digest,
			DiffID:   image.DiffIDs[i],
			Bytes:    min(l.Size, maxUnpacked),
			Unpacked: unpackedRatio * min(l.Size, maxUnpacked),
		})
	}
	return r
}

// hasZstd reports whether a layer is compressed with zstd. The media types end in "+zstd" in the OCI format, and in
// ".zstd" in Docker's.
func hasZstd(l registry.Descriptor) bool { return strings.HasSuffix(l.MediaType, "zstd") }

// needsZstd returns the error for a valid image whose zstd layers this node's engine is too old to unpack.
func needsZstd(ref reference, version string) *registry.Error {
	return &registry.Error{
		Outcome: task.ImageInvalid,
		Reason: fmt.Sprintf("image %s has layers that are compressed with zstd, which Docker Engine %s of this "+
			"node can't unpack; push the image with gzip layers, or upgrade the engine to version 23 or later",
			ref.asked, version),
	}
}

// explainDownload converts a download's error into a *registry.Error if the image is the problem: it is corrupt,
// invalid or too large, or the engine refuses it. Other errors are returned unchanged.
func explainDownload(t registry.Target, err error) error {
	refusal, refused := errors.AsType[*runtime.Failure](err)
	switch {
	case errors.Is(err, unpack.ErrWrongBytes):
		return t.Damaged("sends a corrupt layer", err)
	case errors.Is(err, unpack.ErrInvalid), errors.Is(err, fetch.ErrBadConfig):
		return t.Invalid(registry.Clean(err.Error()), nil)
	case errors.Is(err, unpack.ErrTooLarge):
		return t.Invalid(fmt.Sprintf("%v of %d GiB", unpack.ErrTooLarge, maxUnpacked>>30), nil)
	case refused:
		e := t.Invalid("the node's Docker Engine refuses it ("+registry.Clean(refusal.Reason)+")", nil)
		// The fault may lie with the engine rather than the image, so a retry may succeed. Setting Repairable makes the
		// agent cache this error for 20 seconds instead of an hour.
		e.Repairable = true
		return e
	}
	return err
}
