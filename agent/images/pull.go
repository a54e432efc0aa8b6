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
	// leastGrowth is the factor by which a layer is expected to grow when it is unpacked. It is an estimate, because a
	// registry does not report unpacked sizes.
	leastGrowth = 2
	// unusableFor is how long the agent remembers that the image with a digest can't be run. If a new push can repair
	// the registry's copy, or the registry has refused the download, the agent remembers that only for refusedFor.
	unusableFor = time.Hour
)

// puller downloads images from registries. It remembers the images that turned out to be unusable, because the registry
// would count each further try as a pull. Its methods are safe for concurrent use.
type puller struct {
	cfg        Config
	registries *registries
	fetcher    *fetch.Fetcher
	unusable   *lru.Cache[unusableKey, refusal]
}

// unusableKey identifies a download. It includes the engine's version if the engine gets the image, because a newer
// engine may accept it.
type unusableKey struct{ name, caller, engine string }

// refusal is the error of a download, which is repeated to later requests before the time until.
type refusal struct {
	err   error
	until time.Time
}

// pull downloads the image with a digest. The registry must already have confirmed that the request may use it.
func (p *puller) pull(ctx context.Context, ref reference, digest string, q Request, order fetch.Order) (
	runtime.StoredImage, error) {
	engine, err := p.cfg.Store.PullSettings(ctx)
	if err != nil {
		return runtime.StoredImage{}, err
	}
	order.Caller = p.registries.caller(q)
	key := unusableKey{name: order.Name, caller: order.Caller}
	if !order.Unpacked {
		key.engine = "Docker " + engine.Version
	}
	if last, _ := p.unusable.Get(key); time.Now().Before(last.until) {
		return runtime.StoredImage{}, last.err
	}
	target, err := p.registries.target(ctx, ref, q)
	if err != nil {
		return runtime.StoredImage{}, err
	}

	var image runtime.StoredImage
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

// remember records the result of a download if another try would fail in the same way.
func (p *puller) remember(key unusableKey, err error) {
	e, known := errors.AsType[*registry.Error](err)
	if !known || e.Outcome == task.ImageUnavailable || errors.Is(err, registry.ErrResolveAgain) {
		return
	}
	duration := unusableFor
	if e.Repairable || e.Outcome != task.ImageInvalid {
		duration = refusedFor
	}
	p.unusable.Add(key, refusal{err: err, until: time.Now().Add(duration)})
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
			Unpacked: leastGrowth * min(l.Size, maxUnpacked),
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

// explainDownload converts an error of package fetch that is about the image into a *registry.Error.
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
		e.Repairable = true // The engine does not say clearly whether it or the image is at fault.
		return e
	}
	return err
}
