// Package fetch downloads images to the node. It serves both the containers that Docker Engine starts and those that
// the agent starts without Docker.
//
// An image comes from a registry or from the cluster's object store, and is described by a Recipe. The Fetcher waits
// until its concurrency limit and the free disk space allow another download. It then downloads and verifies the layers
// that the node does not yet have for the task's owner. Finally, it either unpacks them (unpack.go) or loads them into
// Docker Engine (load.go).
//
// Docker Engine does the download only if the agent can't reach the registry (enginepull.go).
package fetch

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"

	"ecs/agent/disk"
	"ecs/agent/images/cache"
	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/task"
)

// ErrBadConfig means that an image's configuration has a field of the wrong type.
var ErrBadConfig = errors.New("its configuration can't be read")

// Recipe describes an image, and says how to download its layers.
type Recipe struct {
	// Digest is the digest that the agent reports for a task that runs the image.
	Digest string
	// Config is the image's configuration, as JSON.
	Config []byte
	// Layers lists the layers, the lowest first.
	Layers []Layer
	// MaxUnpacked is how many bytes the downloaded layers may take together once they are unpacked.
	MaxUnpacked int64
}

// Layer describes one layer of a Recipe.
type Layer struct {
	// The embedded Wanted holds the IDs under which the node looks for an existing copy of the layer: a digest of the
	// layer's files, and the layer's ID in the object store. The second ID is empty for a layer from a registry.
	unpackstore.Wanted
	// Copy writes the compressed layer, and retries as long as that may help.
	Copy func(ctx context.Context, to io.Writer) error
	// Digest is the digest of the compressed layer, and DiffID is that of the uncompressed one.
	Digest, DiffID string
	// Bytes is the layer's compressed size, and Unpacked is its size on the disk after unpacking. For a layer from a
	// registry, both may be wrong: Bytes is what the registry claims, and Unpacked is only estimated from Bytes.
	Bytes, Unpacked int64
	// Holes is the total size in bytes of the holes in a stored layer's sparse files. If the holes are filled with
	// zeros, the layer takes Unpacked + Holes bytes on the disk.
	Holes int64
	// TarBytes is the uncompressed size of a stored layer that is compressed with zstd. It is 0 for all other layers.
	TarBytes int64
}

// Order is a request to download an image that the Catalog lacks.
type Order struct {
	cache.Query
	Waiter
	// Caller identifies the credentials with which the image is read. Orders share a download only if they have the
	// same owner and Caller, so one caller's credentials can't delay or fail another caller's download.
	Caller string
	// Task is the task that needs the image, or empty. LastResort is true if that task cannot go to another node. If
	// the disk is too full, the download then keeps waiting while there is still a chance that space will be freed.
	Task       task.ID
	LastResort bool
}

// Source is a function that looks up an image. The result holds the image's configuration and says how to download its
// layers. If a layer from a registry turns out to be corrupt, the function is called once more, with the parameter
// again set to true. It should then avoid the registry's mirrors, because a mirror may have corrupted the layer.
type Source func(ctx context.Context, again bool) (Recipe, error)

// Config holds the settings of New.
type Config struct {
	Catalog  *cache.Catalog
	Engine   runtime.ImageStore
	Unpacked *unpackstore.Store
	Damage   *damage.Detector
	// Disk may be nil, which means that there is always enough space.
	Disk *disk.Manager
	// Concurrency is how many images the node downloads at once for one owner.
	Concurrency int
	Log         *slog.Logger
	Metrics     *metrics.Metrics
}

// Fetcher downloads images. It is safe for concurrent use.
type Fetcher struct {
	cfg      Config
	calls    Calls[callKey, runtime.NodeImage]
	unpacker *unpacker
	loader   *loader
	puller   *enginePuller
}

type callKey struct {
	name, owner, caller string
	unpacked            bool
}

// limits holds the concurrency limit, the disk reservations and the locks that all kinds of downloads share.
type limits struct {
	turns *turns
	space space
	locks *locks
}

// New returns a Fetcher. The caller must call Close.
func New(cfg Config) *Fetcher {
	shared := limits{turns: &turns{each: cfg.Concurrency}, space: space{cfg.Disk}, locks: new(locks)}
	return &Fetcher{
		cfg:      cfg,
		unpacker: &unpacker{limits: shared, store: cfg.Unpacked, damage: cfg.Damage},
		loader:   newLoader(cfg, shared),
		puller:   &enginePuller{limits: shared, cfg: cfg},
	}
}

// Close cancels the downloads that no caller waits for, and waits for their end.
func (f *Fetcher) Close() {
	defer time.AfterFunc(stopGrace, f.loader.abort).Stop()
	f.calls.Close()
}

// Fetch downloads an image and adds it to the Catalog. It calls the function source to learn the image's configuration
// and layers. If Fetch returns early, for example because ctx is cancelled, the download continues in the background.
// It runs until the deadlines of all callers that asked for the image have passed.
//
// The possible errors are:
//   - a *runtime.Failure if the engine has refused the image
//   - an error that wraps ErrBadConfig, unpack.ErrInvalid or unpack.ErrTooLarge
//   - an error from the function source, from ctx, from the engine or from package disk
func (f *Fetcher) Fetch(ctx context.Context, o Order, source Source) (runtime.NodeImage, error) {
	return f.share(ctx, o, func(ctx context.Context, job *Job) (runtime.NodeImage, int64, error) {
		image, bytes, err := f.try(ctx, o, job, source, false)
		if errors.Is(err, unpack.ErrInvalid) && o.Repository() != "" {
			// A mirror or the network may have corrupted the layer.
			return f.try(ctx, o, job, source, true)
		}
		return image, bytes, err
	})
}

func (f *Fetcher) try(ctx context.Context, o Order, job *Job, source Source, again bool) (
	_ runtime.NodeImage, bytes int64, _ error) {
	r, err := source(ctx, again)
	if err != nil {
		return runtime.NodeImage{}, 0, err
	}
	// The wanted image may be a stored image that was made by saving the files of a container on this node. Its bottom
	// layers then come from the image that the container ran. If the engine still has that base image, those layers
	// need not be downloaded.
	var base runtime.Origin
	if o.Repository() == "" {
		base = f.cfg.Unpacked.Bases.FindShared(o.Owner, r.contents())
	}
	if o.Unpacked {
		return f.unpacker.fetch(ctx, o, job, r, base, again)
	}
	return f.loader.fetch(ctx, o, job, r, base)
}

// share downloads an image by calling get, which returns the image and the number of downloaded bytes. If a download
// for an equal Order is already running, share waits for its result instead.
func (f *Fetcher) share(ctx context.Context, o Order,
	get func(context.Context, *Job) (runtime.NodeImage, int64, error)) (runtime.NodeImage, error) {
	key := callKey{name: o.Name, owner: o.Owner, caller: o.Caller, unpacked: o.Unpacked}
	return f.calls.Do(ctx, key, o.Waiter, func(ctx context.Context, job *Job) (runtime.NodeImage, error) {
		if image, err := f.cfg.Catalog.Find(ctx, o.Query); !errors.Is(err, runtime.ErrNoImage) {
			return image, err // An earlier download has just finished, or the engine has failed.
		}
		began := time.Now()
		image, bytes, err := get(ctx, job)
		f.cfg.Metrics.MeasureSince([]string{"images", "pull_ms"}, began)
		if err != nil {
			f.cfg.Metrics.IncrCounter([]string{"images", "pull_errors"}, 1)
			return image, err
		}
		message := "image pulled"
		if o.Repository() == "" {
			message = "stored image loaded"
		}
		f.cfg.Log.Info(message, "image", o.Ref, "owner", o.Owner, "id", image.ID, "bytes", bytes,
			"took", time.Since(began).Round(time.Millisecond))
		return image, nil
	})
}

// contents returns the content digests of the layers.
func (r Recipe) contents() (all []string) {
	for _, l := range r.Layers {
		all = append(all, l.Content)
	}
	return all
}

// counter is a writer that only counts bytes.
type counter struct{ atomic.Int64 }

func (c *counter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// source returns an unpack.Source that downloads the layer and says how to verify it. It adds the downloaded bytes to
// the given counter.
//
// A layer of a stored image is verified by the digest of its compressed form (Digest). That is enough, because the
// control nodes have checked that it holds the right files. Nobody has checked that for a layer from a registry, so it
// is verified by the digest of its uncompressed form (DiffID).
//
// If checkDigest is true, a layer from a registry is verified by both digests. That takes longer, but distinguishes a
// corrupted download from an image that is itself broken.
func (l Layer) source(arrived *counter, checkDigest bool) unpack.Source {
	s := unpack.Source{Copy: func(ctx context.Context, to io.Writer) error {
		return l.Copy(ctx, io.MultiWriter(to, arrived))
	}}
	if l.Blob == "" {
		s.DiffID = l.DiffID
	}
	if l.Blob != "" || checkDigest && strings.HasPrefix(l.Digest, "sha256:") {
		s.Digest = l.Digest
	}
	return s
}
