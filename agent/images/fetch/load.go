package fetch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"ecs/agent/images/cache"
	"ecs/agent/runtime"
	"ecs/internal/shares"
	"ecs/proto/api"
)

// loadGrace and stopGrace are how long the agent lets Docker finish a request to load an image that is no longer
// wanted. After that time, the agent cancels the request. Cancelling is a last resort, because Docker may then leave
// files behind (see loader.send).
//   - loadGrace starts when the image's download is cancelled.
//   - stopGrace starts when the agent is told to stop.
const loadGrace, stopGrace = 10 * time.Minute, 5 * time.Second

// loader downloads images and loads them into Docker Engine, for containers that the engine starts. Its methods are
// safe for concurrent use.
//
// The loader streams each image to the engine as a tar archive. If the engine already has a layer with the same digest,
// it uses that layer and ignores the archive's copy. An owner could thus get another owner's private layer just by
// knowing its digest. To prevent this, the loader itself verifies each layer that is new to the owner. Until then it
// holds back the end of the archive, without which the engine cannot create the image.
type loader struct {
	limits
	cfg Config
	// tags has one lock for each image tag. A download holds the lock while the engine creates the image with that tag,
	// so that two downloads of the same image do not both create it.
	tags *shares.Turns
	// aborted is the parent context of all requests to the engine. When the agent stops, it gives these requests a few
	// seconds (stopGrace) to finish, and then cancels the context by calling l.abort.
	aborted context.Context
	abort   context.CancelFunc
}

func newLoader(cfg Config, shared limits) *loader {
	l := &loader{limits: shared, cfg: cfg, tags: shares.NewTurns(1)}
	l.aborted, l.abort = context.WithCancel(context.Background())
	return l
}

// errOvertaken means that a download for another owner has loaded the same image into the engine first. The loader
// checks for this only after it has verified all layers. It then leaves its own archive unfinished, so that the image
// is not loaded twice.
var errOvertaken = errors.New("the engine already has the image")

var errWouldFill = errors.New("this node's Docker Engine would fill the holes of the image's sparse files")

// refusedError means that Docker has refused an image archive, perhaps before reading all of it.
type refusedError struct{ error }

func (e refusedError) Unwrap() error { return e.error }

// fetch loads an image into the engine. It returns the image and the number of downloaded bytes. A stored image may
// have been built on top of another image that the engine already has. In that case, base.DiffIDs lists the layers that
// the two images share, and these are not downloaded again.
func (l *loader) fetch(ctx context.Context, o Order, job *Job, r Recipe, base runtime.Origin) (
	image runtime.NodeImage, fetched int64, _ error) {
	engine, err := l.cfg.Engine.PullSettings(ctx)
	if err != nil {
		return image, 0, err
	}
	// An owner's images with the same lowest layer are loaded one after the other. The engine reuses a layer only from
	// an image that is completely loaded, so parallel loads would each download the shared layers.
	lowest := ""
	if len(r.Layers) > 0 {
		lowest = cmp.Or(r.Layers[0].Blob, r.Layers[0].Content)
	}
	unlockBase, err := l.locks.take(ctx, "base "+o.Owner+" "+lowest, job)
	if err != nil {
		return image, 0, err
	}
	defer unlockBase()
	end, err := l.turns.take(ctx, o.Owner, job)
	if err != nil {
		return image, 0, err
	}
	defer end()
	if image, err := l.cfg.Catalog.Find(ctx, o.Query); !errors.Is(err, runtime.ErrNoImage) {
		return image, 0, err
	}

	began := time.Now()
	load := l.begin(ctx, o, r, base, engine.LayerDirs != "")
	if load.Reuse.Layers > 0 && load.Reuse.Layers >= len(r.Layers)-1 {
		// Release the lock early. The owner's other images with the same lowest layer are waiting for it, so that they
		// can reuse this image's layers. They would gain little by waiting longer: at most the top layer is still
		// missing from the engine, and images rarely share their top layer.
		unlockBase()
	}
	a := &archive{recipe: r, load: load, noZstd: engine.NoZstd, layerDirs: engine.LayerDirs}
	// Several owners may download the same image at once, so that a problem with one owner's credentials does not delay
	// the other owners. Only the download that finishes first may create the image in the engine. The later ones stop
	// short of that step, because they would replace the first one's image.
	unlockTag := func() {}
	defer func() { unlockTag() }()
	a.mayComplete = func(ctx context.Context) error {
		unlockTag()
		unlock, err := l.tags.Await(ctx, load.Tag)
		if err != nil {
			return err
		}
		unlockTag = unlock
		if load.Overtaken() {
			return errOvertaken
		}
		return nil
	}
	image, err = l.complete(ctx, o, job, a)
	if err != nil {
		load.End(nil)
		return image, 0, err
	}
	load.Reuse.Borrowed = a.knownIDs()
	load.End(&image)
	if !load.OnlyVerify {
		l.cfg.Damage.Fetched(image.ID, load.Tag, r.Digest, began)
	}
	return image, a.arrived.Load(), nil
}

func (l *loader) begin(ctx context.Context, o Order, r Recipe, base runtime.Origin, keepsHoles bool) *cache.Load {
	var layers []cache.Layer
	var contents []string
	for _, layer := range r.Layers {
		id := layer.DiffID
		if layer.Blob != "" {
			id = layer.Blob
			contents = append(contents, layer.Content)
		}
		bytes := layer.Unpacked
		if !keepsHoles {
			bytes += layer.Holes
		}
		layers = append(layers, cache.Layer{ID: id, Bytes: bytes, Zstd: layer.TarBytes > 0})
	}
	return l.cfg.Catalog.BeginLoad(ctx, o.Query, layers, contents, base.DiffIDs)
}

// complete sends an archive to the engine, and returns the loaded image. After an error that it can fix, such as a
// wrong layer size in the manifest, it changes the archive and sends it again.
func (l *loader) complete(ctx context.Context, o Order, job *Job, a *archive) (runtime.NodeImage, error) {
	for {
		err := l.reserveAndSend(ctx, o, job, a)
		if err == nil || errors.Is(err, errOvertaken) {
			break
		}
		refused := errors.As(err, new(refusedError))
		switch {
		case ctx.Err() != nil:
			return runtime.NodeImage{}, err
		case errors.Is(err, errWrongSize):
			if err := a.correctSizes(ctx); err != nil {
				return runtime.NodeImage{}, err
			}
		case errors.Is(err, errNoStubDir):
			a.layerDirs = ""
		case refused && a.load.Reuse.Layers > 0:
			// Somebody may have removed the layers that the archive has left out.
			a.load.Reuse = cache.Reuse{}
		default:
			return runtime.NodeImage{}, err
		}
	}
	image, err := l.cfg.Engine.Inspect(context.WithoutCancel(ctx), a.load.Tag)
	if err != nil {
		return image, errors.New("the engine does not show the image that it has just loaded")
	}
	return image, nil
}

func (l *loader) reserveAndSend(ctx context.Context, o Order, job *Job, a *archive) error {
	var total, needed, filled int64
	for _, layer := range a.recipe.Layers[a.load.Reuse.Layers:] {
		total += layer.Bytes
		needed += layer.Unpacked
		if !a.needsStub(layer) {
			// Besides the layer's unpacked files, two more things take disk space. The engine fills the holes of sparse
			// files with zeros. It also keeps the layer's archive at least until it has unpacked the image's layers.
			needed += layer.Holes + a.describe(layer).Size
			filled += layer.Holes
		}
	}
	if filled > api.MaxImageBytes {
		// Writing the holes of this image's sparse files as zeros would exceed the size limit for images. The leader
		// avoids nodes whose engine would do that, but the engine's settings may have changed since this agent
		// registered.
		return errWouldFill
	}
	job.meter.Store(new(func() (int64, int64) { return min(a.arrived.Load(), total), total }))
	if a.load.OnlyVerify {
		return a.write(ctx, io.Discard)
	}
	return l.space.run(ctx, o, fixed(needed), func(ctx context.Context, _ func(int64, int64)) error {
		if slices.ContainsFunc(a.recipe.Layers, a.needsStub) {
			return l.sendWithStubs(ctx, a)
		}
		return l.send(ctx, a)
	})
}

// send streams an image's archive to the engine. The caller must already have reserved the disk space.
//
// If the download fails or is cancelled, send ends the stream early, so that the engine rejects the incomplete archive.
// send avoids cancelling its request to the engine, because Docker's containerd image store keeps the files of a
// cancelled request for 24 hours, and pruning does not free them. The request is cancelled only if it still runs 10
// minutes (loadGrace) after the download was cancelled, or if the agent is stopping.
func (l *loader) send(download context.Context, a *archive) error {
	ctx, cancel := context.WithCancel(l.aborted)
	defer cancel()
	defer context.AfterFunc(download, func() { time.AfterFunc(loadGrace, cancel) })()

	writing, stop := context.WithCancel(download)
	defer stop()
	from, to := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := a.write(writing, to)
		if writing.Err() != nil || errors.Is(err, io.ErrClosedPipe) {
			// The write has stopped because the engine stopped reading or the download was cancelled. Drop its error,
			// so that the caller gets the engine's error instead.
			err = nil
		}
		written <- err
		_ = to.Close() // Closing a pipe never fails.
	}()
	refusal := l.cfg.Engine.Load(ctx, from)
	stop()
	_ = from.Close()
	if err := <-written; err != nil {
		return err
	}
	if refusal != nil {
		return refusedError{refusal}
	}
	return nil
}
