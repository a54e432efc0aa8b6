package images

import (
	"context"
	"errors"
	"fmt"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/agent/images/cache"
	"ecs/agent/images/fetch"
	"ecs/agent/runtime"
	"ecs/internal/registry"
	"ecs/internal/task"
)

// localRecheck is how long the agent remembers that the engine has no local image under a tag. During that time, it
// does not ask the engine again, and uses the registry's image.
const localRecheck = time.Second

// remoteImages gets the images that have a registry name, such as "alpine:3". Following the task's pull policy, it
// either uses an image that is already on the node or pulls one. Its methods are safe for concurrent use.
type remoteImages struct {
	cfg         Config
	catalog     *cache.Catalog
	permissions *permissions
	puller      *puller
	// notLocal maps a requested reference to the last time at which the engine had no local image of that name.
	notLocal *lru.Cache[string, time.Time]
	// lastRun maps a requested reference, such as "busybox:latest", to the digest of the image that this node most
	// recently provided for it. Tasks with the pull policy "never" use that image if the tag has since moved to an
	// image that the node lacks.
	lastRun *lru.Cache[string, string]
}

func newRemoteImages(cfg Config, catalog *cache.Catalog, fetcher *fetch.Fetcher) *remoteImages {
	source := newRegistries(cfg, catalog)
	known := newLRU[permissionKey, permission]()
	return &remoteImages{
		cfg:         cfg,
		catalog:     catalog,
		permissions: &permissions{cfg: cfg, registries: source, catalog: catalog, known: known},
		puller: &puller{cfg: cfg, registries: source, fetcher: fetcher,
			unusable: newLRU[unusableKey, cachedError]()},
		notLocal: newLRU[string, time.Time](),
		lastRun:  newLRU[string, string](),
	}
}

// ensure does the work of Images.Ensure for a reference to a registry.
func (r *remoteImages) ensure(ctx context.Context, ref reference, q Request) (runtime.Image, error) {
	if q.Fresh {
		r.permissions.expire(ref, q)
	}
	looked, _ := r.notLocal.Get(ref.asked)
	mayBeLocal := time.Since(looked) >= localRecheck || !r.permissions.isFresh(ref, q) || q.Pin.LocalID != ""
	if q.Pull != task.PullAlways && mayBeLocal {
		local, found, err := r.local(ctx, ref, q.Pin)
		if err != nil || found {
			return local, err
		}
	}
	if q.Pin.LocalID != "" && q.Pin.Digest == "" {
		return runtime.Image{}, lacksLocal(ref)
	}
	if q.Pull == task.PullNever {
		return r.withoutPull(ctx, ref, q)
	}
	image, err := r.pull(ctx, ref, q)
	if errors.Is(err, registry.ErrResolveAgain) {
		return r.pull(ctx, ref, q)
	}
	return image, err
}

// pull asks the registry which image the task may run, and downloads that image unless the node has it.
func (r *remoteImages) pull(ctx context.Context, ref reference, q Request) (runtime.Image, error) {
	digest, order, err := r.order(ctx, ref, q)
	if err != nil {
		return runtime.Image{}, err
	}
	found, err := r.catalog.Find(ctx, order.Query)
	offline := err == nil && q.IsRetry && !r.permissions.responds(ctx, ref, q)
	if errors.Is(err, runtime.ErrNoImage) {
		found, err = r.puller.pull(ctx, r.sourceOf(ref, q), digest, q, order)
	}
	if err == nil {
		err = r.checkPlatform(ref, found)
	}
	if errors.Is(err, registry.ErrResolveAgain) {
		r.permissions.forget(ref, q, false)
	} else if outcome(err) == task.ImageInvalid {
		// The next task asks the registry again, so that a corrected image under the same tag works at once.
		r.permissions.forget(ref, q, true)
	}
	if err != nil {
		return runtime.Image{}, err
	}
	if q.Pin.IsZero() {
		r.lastRun.Add(ref.asked, digest)
	}
	return runtime.Image{ID: found.ID, Digest: digest, Offline: offline}, nil
}

// order asks the registry whether the task may use the image, and which digest ref points to. A cached response may be
// used instead. order returns the digest, or that of the request's pin, and a request to download that image.
func (r *remoteImages) order(ctx context.Context, ref reference, q Request) (digest string, _ fetch.Order, _ error) {
	digest, err := r.permit(ctx, ref, q)
	if err != nil {
		return "", fetch.Order{}, err
	}
	order, err := q.order(ctx, r.cfg.Direct, ref.at(digest))
	return digest, order, err
}

// checkPlatform rejects an image for another platform. The agent's own download checks that in advance, but an image
// that the engine has pulled can be checked only afterwards.
func (r *remoteImages) checkPlatform(ref reference, image runtime.NodeImage) error {
	if err := registry.CheckPlatform(image.Platform, r.cfg.Platform); err != nil {
		return registry.Target{Name: ref.asked, Registry: ref.registry}.Invalid(err.Error(), nil)
	}
	return nil
}

// local looks for a local image: one that the engine has under the very tag that the task names, for example after
// "docker build -t app:1", and that the operator has named. A reference with a digest never names a local image.
//
// An image that the agent has pulled does not match, because the engine keeps it under an internal tag. Checking for a
// registry digest could not tell the two kinds apart, because local images can have one too. Docker's containerd image
// store gives one to every image, and its classic store to every image that has been pushed.
//
// With a pin, only the pinned image counts, and it may have lost the tag.
func (r *remoteImages) local(ctx context.Context, ref reference, pin task.ImagePin) (_ runtime.Image, found bool, _ error) {
	names := r.cfg.localNames(ref)
	if len(names) == 0 {
		return runtime.Image{}, false, nil
	}
	for _, name := range names {
		stored, err := r.cfg.Store.Inspect(ctx, name)
		if err == nil && isPinned(ref, stored, pin) {
			return localImage(ref, stored), true, nil
		}
		if err == nil {
			return r.untagged(ctx, ref, pin)
		}
		if !errors.Is(err, runtime.ErrNoImage) {
			return runtime.Image{}, false, err
		}
	}
	if pin.LocalID != "" {
		return r.untagged(ctx, ref, pin)
	}
	r.notLocal.Add(ref.asked, time.Now())
	return runtime.Image{}, false, nil
}

// withoutPull returns an image that was pulled earlier, for a task whose pull policy is "never". The registry must
// still confirm that the task may use the image, because it may have been pulled with someone else's credentials.
func (r *remoteImages) withoutPull(ctx context.Context, ref reference, q Request) (runtime.Image, error) {
	if !r.catalog.Has(func(repository, _ string) bool { return repository == ref.repository() }) {
		if !r.cfg.Local.HasRepository(ref.repository()) {
			return runtime.Image{}, notOnNode(ref, nil)
		}
		held, err := r.cfg.Store.HasRepository(ctx, ref.repository())
		if err != nil {
			return runtime.Image{}, err
		}
		if !held {
			return runtime.Image{}, notOnNode(ref, nil)
		}
	}
	image, err := r.permitted(ctx, ref, q)
	last, ran := r.lastRun.Get(ref.asked)
	if !ran && errors.Is(err, runtime.ErrNoImage) {
		// r.lastRun is kept only in memory, so a restart of the agent empties it. Ask the catalog instead, which is
		// saved on disk and also knows which image was last used for this tag.
		last = r.catalog.LastDigest(ref.asked)
	}
	if errors.Is(err, runtime.ErrNoImage) && last != "" && q.Pin.IsZero() {
		// In the registry, the tag now points to a newer image, which this node does not have. The task's pull policy
		// is "never", so use the image that this node last ran under the tag, as `docker run` would.
		image, err = r.permitted(ctx, ref.pinned(last), q)
	}
	if errors.Is(err, runtime.ErrNoImage) || errors.As(err, new(*registry.Error)) {
		r.cfg.Log.Debug("an image that may not be pulled can't be used", "image", ref.asked, "err", err)
		return runtime.Image{}, notOnNode(ref, err)
	}
	return image, err
}

// permitted returns the node's copy of the image ref, if the registry gives the task's credentials access to ref. The
// registry also decides which digest ref stands for. permitted does not download the image. It returns
// runtime.ErrNoImage if the node has no usable copy with that digest.
func (r *remoteImages) permitted(ctx context.Context, ref reference, q Request) (runtime.Image, error) {
	digest, order, err := r.order(ctx, ref, q)
	if err != nil {
		return runtime.Image{}, err
	}
	found, err := r.catalog.Find(ctx, order.Query)
	if err != nil {
		return runtime.Image{}, err
	}
	return runtime.Image{ID: found.ID, Digest: digest}, r.checkPlatform(ref, found)
}

// notOnNode returns the same failure for a missing image and for an image that the task may not use. Otherwise a user
// could find out which private images other users have run on a node.
func notOnNode(ref reference, err error) *runtime.Failure {
	return &runtime.Failure{
		Outcome: task.ImageNotFound,
		Reason: fmt.Sprintf("the pull policy is never, and image %s is not on this node, or registry %s has not "+
			"confirmed that the task may use it; use the policy missing, or pass registry credentials if the image "+
			"is private", ref.asked, ref.registry),
		Err: err,
	}
}
