// Package images decides which image a task runs and whether the task may use that image. It pulls missing images. It
// also removes the images that it has fetched when they are damaged or disk space runs low.
//
// The rules are:
//
//   - An image that the engine has under the requested tag is local: the operator built,
//     loaded, imported, tagged or pulled it. Every task may run it without a request to
//     a registry, unless Config.DenyLocal is set.
//   - For any other image, the registry is asked for the digest of the reference, with the task's own credentials. The
//     response is valid only for this reference and this caller, which is the task's owner with those credentials. It
//     is reused for a minute (Fresh), or for an hour (Stale) if the registry can't be reached.
//   - The image that runs is always repository@digest. Moving the tag after the check therefore has no effect. An image
//     that was pulled for one caller needs the same check for every other caller.
//   - With the pull policy "always", local images and earlier responses of the registry are ignored. With the pull
//     policy "never", nothing is pulled, but the permission check is the same.
//   - A stored image is an image in the cluster's own object store. It comes from the control nodes, which have checked
//     that it belongs to the task's owner. The engine keeps a stored image under a tag that no task can name.
//
// For a container that is started without the engine, the agent downloads and unpacks the layers itself (package
// unpackstore). For all other containers, the engine downloads and unpacks the layers.
//
// Tasks that need the same image share one pull, but each must first pass its own permission check. The engine pulls by
// digest, so a pulled image has no tag, whereas a local image has one. The agent can therefore tell the two apart even
// if it has lost all its data.
package images

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/agent/disk"
	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/internal/shares"
	"ecs/internal/task"
)

const (
	// Fresh is how long the agent remembers that a registry has allowed access to an image. After that, the agent asks
	// the registry again.
	Fresh = time.Minute
	// Stale is how long a registry's last permission to use an image stays valid while the registry is unreachable.
	Stale = time.Hour
	// staleStep is how long the agent waits before it asks an unreachable registry about an image again. Until then,
	// the agent relies on the registry's last response.
	staleStep = 15 * time.Second

	// The agent prefers an image that Docker Engine already has under the requested tag to one from a registry.
	// localRecheck is how long the agent remembers that the engine has no such image. During that time, it does not ask
	// the engine again, and uses the registry's image.
	localRecheck = time.Second
	// confirmWithin is the timeout for checking whether a registry or the control nodes are reachable. confirmedFor is
	// how long a registry counts as reachable after it has responded.
	confirmWithin, confirmedFor = 2 * time.Second, 250 * time.Millisecond

	// permissions is the size of the cache that remembers to which images registries have allowed access.
	permissions = 10_000
	knownNames  = 10_000 // Each cache of image names holds this many entries.
)

// Provider is the part of *Images that other packages need to get images.
type Provider interface {
	// Ensure makes sure that the requested image is on the node and that the task's owner may use it. An error of type
	// *runtime.Failure carries the outcome to report for the task, such as image_not_found. Ensure returns early if ctx
	// ends.
	Ensure(context.Context, Request) (runtime.Image, error)
	// Present returns the names of the images on the node. The scheduler prefers nodes that already have a task's
	// image.
	Present(context.Context) []string
}

// Request asks for an image for a task.
type Request struct {
	// Ref is the image reference as the task gives it. A name without a registry means the default registry.
	Ref   string
	Owner string // Owner is the owner of the task.
	Auth  *task.RegistryAuth
	Pull  task.PullPolicy
	// Shape holds the settings of the task's container. Depending on them, the container is started either by Docker
	// Engine or directly by the agent. Only in the first case does the engine need to have the image.
	Shape task.Shape
	// Key identifies an image in the cluster's object store, and is empty for any other image. If Key is set, Ref has
	// the form name@digest, as task.Spec.PinnedImage returns it.
	Key task.ImageKey
	// Task is the task that needs the image. It is empty if a user has asked to download the image ahead of any task (a
	// prewarm request).
	Task task.ID
	// Again is true if this is not the task's first attempt. Ensure then also checks whether the image's registry or
	// object store is reachable, and sets runtime.Image.Offline if it is not. An earlier attempt may have failed on
	// another node because of the same outage. Offline keeps the leader from blaming that node when this one succeeds
	// with a cached image.
	Again bool
	// Progress is optional and must not block. It is called a few times a second while Ensure waits for a download, and
	// never after Ensure has returned. done and total count the compressed bytes of the layers to download. total is 0
	// while it is unknown, for example while the download is queued or waits for disk space.
	Progress func(done, total int64)

	// unpacked is true if the task's container can use an image that the agent has unpacked itself.
	unpacked bool
	// returned is true if this node has refused the task before, because of too little disk space or a damaged image.
	// Since the task has been sent here again, the agent assumes that no other node can take it.
	returned bool
}

// Images provides the images for a node's tasks. It is safe for concurrent use. Concurrent calls of Ensure may share
// one background goroutine, for example for a download. Such a goroutine usually ends before the last of those calls
// returns. It never outlives Run.
type Images struct {
	cfg     Config
	callers callers
	hosts   *hosts

	allowed *lru.Cache[permissionKey, permission]
	// names maps a requested reference to the digest of the image that was last used for it on this node.
	names *lru.Cache[string, string]
	// notLocal maps a requested reference to the last time at which the engine had no local image of that name.
	notLocal *lru.Cache[string, time.Time]

	checks, confirms sharedCalls[permissionKey, permission]
	pulls            sharedCalls[downloadKey, pulled]
	meters           meters
	unpacker         *unpacker
	unpacked         *unpackedImages
	turns            *turns
	pulled           *pulledImages
	stored           *storedImages

	collector *collector
	downloads *downloads
	damage    *damage.Detector
	// turnedAway remembers the tasks that this node has refused because of too little disk space or a damaged image.
	// Ensure uses it to recognize a task that is sent here again.
	turnedAway *lru.Cache[task.ID, struct{}]
}

// New makes an Images with empty caches.
func New(cfg Config) *Images {
	cfg = cfg.withDefaults()
	i := &Images{
		cfg:        cfg,
		callers:    newCallers(),
		hosts:      newHosts(cfg),
		allowed:    newLRU[permissionKey, permission](permissions),
		names:      newLRU[string, string](knownNames),
		notLocal:   newLRU[string, time.Time](knownNames),
		turnedAway: newLRU[task.ID, struct{}](permissions),
		turns:      newTurns(cfg.Concurrency),
		pulled:     openPulled(cfg.CacheFile, cfg.Log),
		damage:     damage.Open(cfg.LayersFile, cfg.Log),
	}
	i.collector = &collector{cfg: cfg, users: noUsers{}, damage: i.damage, turn: make(chan struct{}, 1)}
	i.downloads = &downloads{disk: cfg.Disk}
	i.unpacker = &unpacker{store: cfg.Direct.Layers(), turns: i.turns, downloads: i.downloads, damage: i.damage,
		meters: &i.meters, claims: shares.NewTurns(1)}
	i.stored = &storedImages{cfg: cfg, unpacker: i.unpacker, meters: &i.meters,
		turns: i.turns, downloads: i.downloads, damage: i.damage, loaded: openInventory(cfg.Stored.File, cfg.Log)}
	i.stored.aborted, i.stored.abort = context.WithCancel(context.Background())
	i.pulled.gone = func(name string) {
		for _, asked := range i.names.Keys() {
			if digest, _ := i.names.Peek(asked); strings.HasSuffix(name, "@"+digest) {
				i.names.Remove(asked)
			}
		}
	}
	i.unpacked = &unpackedImages{store: cfg.Direct.Layers(), cfg: cfg, collector: i.collector, gone: i.pulled.gone}
	i.collector.sets = []imageSet{i.unpacked, engineImageSet{i.pulled, i.collector}, engineImageSet{i.stored, i.collector}}
	return i
}

func newLRU[K comparable, V any](size int) *lru.Cache[K, V] {
	c, err := lru.New[K, V](size)
	if err != nil {
		panic(err) // lru.New fails only for a size below 1.
	}
	return c
}

// Ensure returns an image that is on the node and that the task may run. It pulls the image if necessary. Every call
// checks that the node still has the image, so if an image is removed before it runs, another call pulls it again.
//
// Cancelling ctx does not stop a download that has begun. The download continues until ctx's deadline, so that a later
// call for the same image need not start over.
//
// An error is usually a *runtime.Failure (image_not_found, image_denied, image_unavailable, image_invalid, or
// pull_timed_out at ctx's deadline) whose reason names the image, the registry and what to do. Any other error comes
// from a cancelled ctx or from the node, for example from its engine.
func (i *Images) Ensure(ctx context.Context, q Request) (runtime.Image, error) {
	q.returned = q.Task != "" && i.turnedAway.Contains(q.Task)
	image, err := i.find(ctx, q)
	// This task may have joined a download that another task started. When disk space is low, that download can fail
	// with ErrTryElsewhere, which sends its tasks to other nodes. But if this node has refused the task before
	// (q.returned), probably no other node can take it. Such a task tries again here.
	for q.returned && errors.Is(err, disk.ErrTryElsewhere) {
		image, err = i.find(ctx, q)
	}
	if names := i.damaged(ctx, image, err); len(names) > 0 {
		image, err = i.repair(ctx, q, image, names)
	}
	if errors.Is(err, disk.ErrNoSpace) || errors.Is(err, ErrDamaged) {
		i.turnedAway.Add(q.Task, struct{}{})
	}
	return image, err
}

// find does the work of Ensure, except that it does not repair a damaged image.
func (i *Images) find(ctx context.Context, q Request) (runtime.Image, error) {
	if q.Key != "" {
		return i.stored.ensure(ctx, q)
	}
	ref, err := i.cfg.parse(q.Ref)
	if err != nil {
		return runtime.Image{}, err
	}
	img, err := i.ensure(ctx, ref, q)
	if err != nil {
		return runtime.Image{}, i.explain(ctx, ref, q, err)
	}
	return img, nil
}

func (i *Images) ensure(ctx context.Context, ref reference, q Request) (runtime.Image, error) {
	key := i.keyOf(ref, q)
	if q.Pull == task.PullAlways {
		// Send a new request to the registry instead of sharing one that is in flight. An earlier request may have
		// begun before the newest image was pushed.
		p, err := i.check(ctx, ref, key, q.Auth)
		if err != nil {
			return runtime.Image{}, err
		}
		return i.obtain(ctx, ref, p.digest, key.caller, q)
	}
	p, ok := i.allowed.Get(key)
	fresh := ok && p.fresh(time.Now())
	if looked, _ := i.notLocal.Get(ref.asked); !fresh || time.Since(looked) >= localRecheck {
		local, found, err := i.local(ctx, ref)
		if err != nil || found {
			return local, err
		}
	}
	if q.Pull == task.PullNever {
		return i.withoutPull(ctx, ref, q)
	}
	if !fresh {
		var err error
		if p, err = i.permit(ctx, ref, key, q.Auth); err != nil {
			return runtime.Image{}, err
		}
	}
	offline := q.Again && !i.answers(ctx, ref, key, q.Auth)
	image, err := i.obtain(ctx, ref, p.digest, key.caller, q)
	image.Offline = offline
	return image, err
}

// answers reports whether the image's registry is reachable right now. Call it only after the registry has allowed the
// access that key describes, because answers relies on the cached permission.
func (i *Images) answers(ctx context.Context, ref reference, key permissionKey, auth *task.RegistryAuth) bool {
	if p, _ := i.allowed.Peek(key); time.Since(p.checked) < confirmedFor || time.Since(p.checked) > Fresh {
		// The time of the registry's last response, p.checked, already gives the result. A very recent response means
		// that the registry is reachable. A response older than the duration Fresh means that it is not: Images.ensure
		// tries to renew such an old response before it calls this method, so that try must have failed.
		return time.Since(p.checked) < Fresh
	}
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	_, err := i.confirms.do(ctx, key, func(ctx context.Context, _ func()) (permission, error) { return i.check(ctx, ref, key, auth) })
	return err == nil
}

// obtain returns the image with the given digest, and pulls it if necessary. The registry must already have confirmed
// that the task may use that digest.
func (i *Images) obtain(ctx context.Context, ref reference, digest, caller string, q Request) (runtime.Image, error) {
	stored, err := i.lookUp(ctx, ref.at(digest), &q)
	if errors.Is(err, runtime.ErrNoImage) {
		i.names.Remove(ref.asked)
		stored, err = i.pull(ctx, ref, digest, caller, q)
	}
	if err != nil {
		return runtime.Image{}, err
	}
	return i.accept(ref, digest, stored)
}

// lookUp finds the image called name (repository@digest) on the node. If the task's container can use images that the
// agent has unpacked itself, lookUp sets q.unpacked and searches those images first. It then searches Docker Engine's
// images, which work for every kind of container.
func (i *Images) lookUp(ctx context.Context, name string, q *Request) (image runtime.StoredImage, err error) {
	if q.unpacked, err = i.cfg.Direct.RunsUnpacked(ctx, q.Shape); err != nil {
		return image, err
	}
	if image, err = i.unpacker.find(name, *q); err == nil {
		return image, nil
	}
	return i.cfg.Store.Inspect(ctx, name)
}

// accept checks that an image on the node is built for this node's platform, and records that the image was used.
func (i *Images) accept(ref reference, digest string, stored runtime.StoredImage) (runtime.Image, error) {
	if err := i.checkPlatform(ref, stored.Platform); err != nil {
		return runtime.Image{}, err
	}
	i.names.Add(ref.asked, digest)
	i.pulled.touch(ref.at(digest), stored)
	return runtime.Image{ID: stored.ID, Digest: digest}, nil
}

// local looks for a local image, which is an image that the engine has under the requested tag. A reference with a
// digest never names a local image.
//
// The tag is what distinguishes a local image from one that the agent has pulled. A registry digest would not do,
// because local images can have one too. Docker's containerd image store gives every image a registry digest. Docker's
// classic store gives one to every image that has been pushed.
func (i *Images) local(ctx context.Context, ref reference) (runtime.Image, bool, error) {
	// The engine keeps images from the cluster's object store under internal tags. A task must not be able to run such
	// an image by naming that tag. The check ignores the prefix "docker.io/", because the engine ignores it too.
	if i.cfg.DenyLocal || ref.digested() || task.IsStoredImage(strings.TrimPrefix(ref.local[0], dockerHub+"/")) {
		return runtime.Image{}, false, nil
	}
	for _, name := range ref.local {
		stored, err := i.cfg.Store.Inspect(ctx, name)
		if err == nil {
			return runtime.Image{ID: stored.ID, Digest: stored.ID}, true, nil
		}
		if !errors.Is(err, runtime.ErrNoImage) {
			return runtime.Image{}, false, err
		}
	}
	i.notLocal.Add(ref.asked, time.Now())
	return runtime.Image{}, false, nil
}

// Present returns the sorted names of the images that are already on this node, spelled as tasks may spell them. The
// result is only a hint for the scheduler. An image may have been removed in the meantime, and Present does not check
// whether a task may use an image.
func (i *Images) Present(ctx context.Context) []string {
	tags, err := i.cfg.Store.List(ctx)
	if err != nil {
		i.cfg.Log.Debug("can't list the engine's images", "err", err)
	}
	names := map[string]bool{}
	for _, tag := range slices.DeleteFunc(tags, task.IsStoredImage) {
		names[tag] = true
		if ref, err := i.cfg.parse(tag); err == nil {
			names[ref.local[0]] = true
		}
	}
	for _, asked := range slices.Concat(i.names.Keys(), i.stored.loaded.refs(), i.unpacked.refs()) {
		names[asked] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// explain turns an error from getting a registry image into one that names the image. For a timeout or denied access,
// it returns a *runtime.Failure that tells the user what to do.
func (i *Images) explain(ctx context.Context, ref reference, q Request, err error) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &runtime.Failure{
			Outcome: task.PullTimedOut,
			Reason: fmt.Sprintf("image %s was not pulled before the pull timeout, because registry %s or the network is slow: raise timeouts.pull or try again",
				ref.asked, ref.registry()),
			Err: ctx.Err(),
		}
	}
	if ctx.Err() != nil {
		return fmt.Errorf("image %s: %w", ref.asked, context.Cause(ctx))
	}
	if f, ok := errors.AsType[*runtime.Failure](err); ok {
		if f.Outcome == task.ImageDenied && anonymous(q.Auth) {
			return missingOrPrivate(ref, f.Err)
		}
		return f
	}
	return fmt.Errorf("image %s: %w", ref.asked, err)
}
