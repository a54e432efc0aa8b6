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

// These constants say how long Docker may continue to load an image. loadGrace counts from the cancellation of the
// download, and stopGrace from the moment when the agent is told to stop. The agent avoids cancelling the request to
// Docker, because that can leave files behind (see loader.send).
const loadGrace, stopGrace = 10 * time.Minute, 5 * time.Second

// loader downloads images and loads them into Docker Engine, for containers that the engine starts. Its methods are
// safe for concurrent use.
//
// If an archive names a layer that the engine already has, the engine uses its own copy without reading the archive's.
// An owner could thus get another owner's private layer just by naming its digest. So the loader itself verifies each
// layer that is new to the owner, and writes the end of the archive only after that.
type loader struct {
	limits
	cfg Config
	// tags has a lock for each tag, which is held while the engine creates the image.
	tags *shares.Turns
	// aborted is the parent context of the requests to the engine. abort cancels it when the agent stops.
	aborted context.Context
	abort   context.CancelFunc
}

func newLoader(cfg Config, shared limits) *loader {
	l := &loader{limits: shared, cfg: cfg, tags: shares.NewTurns(1)}
	l.aborted, l.abort = context.WithCancel(context.Background())
	return l
}

// errOvertaken stops the writing of an archive after all its layers have been verified. It means that a download for
// another owner has loaded the same image in the meantime.
var errOvertaken = errors.New("the engine already has the image")

var errWouldFill = errors.New("this node's Docker Engine would fill the holes of the image's sparse files")

// refusedError means that Docker has refused an image archive, perhaps before reading all of it.
type refusedError struct{ error }

func (e refusedError) Unwrap() error { return e.error }

// fetch loads an image into the engine. It returns the image and the number of downloaded bytes. If a stored image was
// built on a base image that the engine already has, base lists the layers that the two images share.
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
		// Let the owner's other images with the same lowest layer start loading now. They wait in order to reuse this
		// image's layers. But the engine already has all of those except perhaps the top one, which images rarely
		// share.
		unlockBase()
	}
	a := &archive{recipe: r, load: load, noZstd: engine.NoZstd, layerDirs: engine.LayerDirs}
	// Several owners may download the same image at once, so that a problem with one owner's credentials delays nobody
	// else. Only the download that finishes first creates the image in the engine, because a second load would replace
	// that image.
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
			// This layer needs extra disk space for two reasons. The engine writes out the holes of sparse files as
			// zeros. It also keeps the archive at least until it has unpacked the layers.
			needed += layer.Holes + a.describe(layer).Size
			filled += layer.Holes
		}
	}
	if filled > api.MaxImageBytes {
		// The leader does not send such an image to a node that fills the holes of sparse files. But the engine's
		// settings may have changed since the agent registered with the leader.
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

// send streams an archive to the engine. The caller must already have reserved the disk space.
//
// If the download fails or is cancelled, send truncates the archive, so that the engine rejects it. send cancels the
// request to the engine only as a last resort, because Docker's containerd image store keeps the files of a cancelled
// request for 24 hours, and pruning does not free them.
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
			// The engine has stopped reading, or the download was cancelled. send returns the engine's error instead.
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
