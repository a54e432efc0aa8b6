package images

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// These errors are the reasons for which pullOnce cancels a pull.
var (
	errStalled  = errors.New("no data received")
	errTooLarge = errors.New("the layers are too large")
)

// pulled is the result of an image pull that several requests may have shared.
type pulled struct {
	image runtime.StoredImage
	by    string // by identifies the task owner and the registry credentials that the pull used.
}

// pull downloads an image by its digest. Concurrent requests for the same download (see downloadKey) share one pull.
//
// The argument caller identifies the task's owner together with the task's registry credentials. pull does not check
// whether they give access to the image, so that must be checked first.
func (i *Images) pull(ctx context.Context, ref reference, digest, caller string, q Request) (runtime.StoredImage, error) {
	engine, err := i.cfg.Store.PullSettings(ctx)
	if err != nil {
		return runtime.StoredImage{}, err
	}
	q.unpacked = q.unpacked && !onlyEngineReaches(engine, ref.registry())
	key, fetch := q.download(ref.at(digest)), i.fetch
	if key.unpacked {
		fetch = directPuller{i}.fetch
	}
	defer i.meters.watch(key, q.Progress)()
	for {
		p, err := i.pulls.do(ctx, key, func(ctx context.Context, persist func()) (pulled, error) {
			stored, err := fetch(ctx, ref, digest, q, persist)
			return pulled{image: stored, by: caller}, err
		})
		// This request may have joined a pull that another request started with other credentials. If that pull failed,
		// the credentials may be the reason, so try again. A corrupt image is not retried, because it would fail with
		// any credentials.
		if err == nil || p.by == caller || ctx.Err() != nil || outcome(err) == task.ImageInvalid {
			return p.image, err
		}
	}
}

// fetch makes the container engine pull an image.
//
// A pull is normally cancelled when nobody waits for it any more. The callback persist turns that off. fetch calls it
// when the download begins, so a pull that has started can finish, but one that is still queued is dropped.
func (i *Images) fetch(ctx context.Context, ref reference, digest string, q Request, persist func()) (runtime.StoredImage, error) {
	name := ref.at(digest)
	if stored, err := i.cfg.Store.Inspect(ctx, name); !errors.Is(err, runtime.ErrNoImage) {
		return stored, err // An earlier pull has just finished, or the engine has failed.
	}
	// Check the manifest before the pull, to prove that the registry really has the image. Otherwise a caller's own
	// registry could report the digest of someone else's image, and the engine would reuse its local copy.
	//
	// Skip the check for Docker Hub, which counts each GET of a manifest against its pull limit. Skipping is safe,
	// because Docker Hub and the operator's mirrors are trusted. A manifest from Docker Hub is read only to explain a
	// failed pull.
	metered := ref.registry() == dockerHub
	if !metered {
		if err := i.checkManifest(ctx, ref, digest, q.Auth); err != nil {
			return runtime.StoredImage{}, err
		}
	}
	end, err := i.turns.take(ctx, q.Owner)
	if err != nil {
		return runtime.StoredImage{}, err
	}
	defer end()
	persist()
	defer i.pulled.begin(name, q.Owner)()
	began := time.Now()
	corrupt := 0
	err = retry(ctx, func() (again bool, err error) {
		err = i.downloads.run(ctx, q, fixed(0), func(ctx context.Context, expect func(total, written int64)) error {
			return i.pullOnce(ctx, ref, name, q.Auth, expect)
		})
		if errors.Is(err, errTooLarge) {
			return false, tooLarge(ref, i.cfg.MaxBytes)
		}
		switch outcome(err) {
		case task.ImageUnavailable:
			return !errors.Is(err, errStalled), err
		case task.ImageInvalid:
			if metered && corrupt == 0 {
				if why := i.checkManifest(ctx, ref, digest, q.Auth); outcome(why) == task.ImageInvalid {
					return false, why
				}
			}
			corrupt++ // The data may have been corrupted in transit, so the pull is retried once.
			return corrupt == 1, err
		}
		return false, err
	})
	i.cfg.measure(metricPull, began, err)
	if err != nil {
		return runtime.StoredImage{}, err
	}
	i.cfg.Log.Info("image pulled", "image", ref.asked, "digest", digest, "took", time.Since(began).Round(time.Millisecond))
	stored, err := i.cfg.Store.Inspect(ctx, name)
	if err != nil {
		return runtime.StoredImage{}, fmt.Errorf("find %s after its pull: %w", name, err)
	}
	i.damage.Fetched(stored.ID, name, digest, began)
	i.pulled.touch(name, stored)
	return stored, nil
}

// pullOnce tries once to pull an image. It cancels the pull if no data arrives for Config.StallAfter, because the
// engine itself would wait forever. It also cancels the pull if the layers exceed Config.MaxBytes, and then returns
// errTooLarge.
func (i *Images) pullOnce(ctx context.Context, ref reference, name string, auth *task.RegistryAuth,
	expect func(total, written int64)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(i.cfg.StallAfter, func() { cancel(errStalled) })
	defer watch.Stop()
	if anonymous(auth) {
		auth = nil
	}
	var done, total atomic.Int64
	defer i.meters.show(downloadKey{name: name}, func() (int64, int64) { return done.Load(), total.Load() })()
	err := i.cfg.Store.Pull(ctx, name, auth, func(arrived, size int64) {
		total.Store(size)
		done.Store(arrived)
		watch.Stop() // expect may have to wait for disk space, and that wait must not count as a stall.
		defer watch.Reset(i.cfg.StallAfter)
		if i.cfg.MaxBytes >= 0 && size > i.cfg.MaxBytes {
			cancel(errTooLarge)
		} else {
			size = min(size, 1<<50)
			// Reserve twice the download size, because for a while the engine stores each layer both compressed and
			// unpacked.
			expect(2*size, min(arrived, size))
		}
	})
	if err != nil && errors.Is(context.Cause(ctx), errTooLarge) {
		return errTooLarge
	}
	if err != nil && errors.Is(context.Cause(ctx), errStalled) {
		return stalled(ref, i.cfg.StallAfter)
	}
	if f, ok := errors.AsType[*runtime.Failure](err); ok {
		return reword(ref, name, f)
	}
	return err
}
