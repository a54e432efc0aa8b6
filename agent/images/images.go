// Package images decides which image an attempt runs and whether its task may use it, and
// pulls missing images. It removes those that it has fetched when the disk runs short or they are damaged.
//
// The rules are:
//
//   - An image that the engine has under the requested tag is local: the operator built,
//     loaded, imported, tagged or pulled it. Every task may run it without a request to
//     a registry, unless Config.DenyLocal is set.
//   - For any other image, the registry is asked for the digest of the reference, with
//     the task's own credentials. The answer is valid for this caller and reference
//     only: for Fresh without asking again, and for Stale if the registry can't be reached.
//   - The image that runs is repository@digest. So a tag that is moved meanwhile has no
//     effect, and an image that was pulled for one caller needs the same check for others.
//   - With the policy always, local images and earlier answers of the registry don't count.
//     With the policy never, nothing is pulled, but the check is the same.
//   - A stored image comes from the control nodes, which have checked that it is the owner's. The
//     engine has it under a tag that no task can name.
//
// For a container that is started directly, the agent downloads and unpacks the layers itself (package
// unpackstore). For the others, the engine does.
//
// Callers share the engine's pulls, each after its own check. The engine pulls by digest, which
// leaves no tag in the engine. That distinguishes them from local images, even if the
// agent has lost all its data.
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
	// Fresh is how long a registry's permission is valid without asking again.
	Fresh = time.Minute
	// Stale is how long it is valid while the registry can't be reached.
	Stale = time.Hour
	// staleStep is how long a stale permission is used before the registry is asked
	// again.
	staleStep = 15 * time.Second

	// localRecheck is how long an image from a registry runs without checking again
	// whether there is a local image of that name.
	localRecheck = time.Second
	// confirmWithin is how long the source of a present image may take to show that it answers, which then holds for confirmedFor.
	confirmWithin, confirmedFor = 2 * time.Second, 250 * time.Millisecond

	permissions = 10_000 // size of the cache of permissions
	knownNames  = 10_000 // size of the caches of image names
)

// Provider is what the users of *Images need of it.
type Provider interface {
	// Ensure makes sure that an image is present which the owner may use. Errors are
	// *runtime.Failure where the outcome is known. It ends with ctx.
	Ensure(context.Context, Request) (runtime.Image, error)
	// Present returns the images on the node, which placement prefers.
	Present(context.Context) []string
}

// Request asks for an image for a task.
type Request struct {
	Ref   string // as in the task; a name without a registry means the default registry
	Owner string // the task's owner
	Auth  *task.RegistryAuth
	Pull  task.PullPolicy
	// Shape is that of the container, and decides whether the engine needs the image.
	Shape task.Shape
	// Key is set for a stored image. Ref is then its task.Spec.PinnedImage.
	Key task.ImageKey
	// Task is empty for a prewarm request.
	Task task.ID
	// Again says that the task has had an attempt before. The result then tells whether the image's source answers.
	Again bool
	// Progress, if it is not nil, is called a few times a second while Ensure waits for a download, and never after Ensure
	// has returned. Both numbers are compressed bytes of the layers that the node lacks. total is 0 while it is unknown,
	// for example while the download waits for its turn or for room. Progress must not block.
	Progress func(done, total int64)

	unpacked bool // its container can have an image that the agent has unpacked itself
	returned bool // the task was turned away before, so no other node can take it
}

// Images is safe for concurrent use. The goroutines that Ensure starts end before the last
// Ensure that shares them returns, or else before Run returns.
type Images struct {
	cfg     Config
	callers callers
	hosts   *hosts

	allowed  *lru.Cache[permissionKey, permission]
	names    *lru.Cache[string, string]    // by requested reference: the digest that it last meant on the engine
	notLocal *lru.Cache[string, time.Time] // by requested reference: when the engine last had no local image of that name

	checks, confirms sharedCalls[permissionKey, permission]
	pulls            sharedCalls[downloadKey, pulled]
	meters           meters
	unpacker         *unpacker
	unpacked         *unpackedImages
	turns            *turns
	pulled           *pulledImages
	stored           *storedImages

	collector  *collector
	downloads  *downloads
	damage     *damage.Detector
	turnedAway *lru.Cache[task.ID, struct{}] // the tasks that were sent to look for another node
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
	i.unpacker = &unpacker{store: cfg.Direct.Layers(), turns: i.turns, downloads: i.downloads, damage: i.damage, meters: &i.meters, claims: shares.NewTurns(1)}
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
		panic(err) // only for a size below 1
	}
	return c
}

// Ensure returns an image that is on the node and that the task may run, and pulls it
// if necessary. It always checks that the node still has the image. So if an image is
// removed before it runs, calling Ensure again pulls it again.
//
// If ctx is cancelled, a download that has begun goes on until ctx's deadline, for the caller's next try.
//
// An error is a *runtime.Failure (image_not_found, image_denied, image_unavailable,
// image_invalid, or pull_timed_out at ctx's deadline) whose reason names the image, the
// registry and what to do. Any other error is ctx's if it was cancelled, or the engine's.
func (i *Images) Ensure(ctx context.Context, q Request) (runtime.Image, error) {
	q.returned = q.Task != "" && i.turnedAway.Contains(q.Task)
	image, err := i.find(ctx, q)
	for q.returned && errors.Is(err, disk.ErrTryElsewhere) { // it has shared the download of a task that could go elsewhere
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

// find is Ensure without the repair of a damaged image.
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
		// A check that is under way is not shared either: it may have begun before the push.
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

// answers reports whether the registry of an image that the caller may use answers now.
func (i *Images) answers(ctx context.Context, ref reference, key permissionKey, auth *task.RegistryAuth) bool {
	if p, _ := i.allowed.Peek(key); time.Since(p.checked) < confirmedFor || time.Since(p.checked) > Fresh {
		return time.Since(p.checked) < Fresh // an older permission is in use because the registry has just failed
	}
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	_, err := i.confirms.do(ctx, key, func(ctx context.Context, _ func()) (permission, error) { return i.check(ctx, ref, key, auth) })
	return err == nil
}

// obtain returns the image with a digest that the caller may use, and pulls it if necessary.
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

// lookUp finds repository@digest in a form that the request's container can have, and sets q.unpacked. Any container can
// have an image that the engine has pulled, for example for an operator or for an earlier release.
func (i *Images) lookUp(ctx context.Context, name string, q *Request) (image runtime.StoredImage, err error) {
	if q.unpacked, err = i.cfg.Direct.RunsUnpacked(ctx, q.Shape); err != nil {
		return image, err
	}
	if image, err = i.unpacker.find(name, *q); err == nil {
		return image, nil
	}
	return i.cfg.Store.Inspect(ctx, name)
}

// accept checks that an image on the node can run here, and records its use.
func (i *Images) accept(ref reference, digest string, stored runtime.StoredImage) (runtime.Image, error) {
	if err := i.checkPlatform(ref, stored.Platform); err != nil {
		return runtime.Image{}, err
	}
	i.names.Add(ref.asked, digest)
	i.pulled.touch(ref.at(digest), stored)
	return runtime.Image{ID: stored.ID, Digest: digest}, nil
}

// local looks for an image that the engine has under the requested tag. Registry digests
// don't show whether an image is local: with the containerd image store every image has
// one, and with the other store a push adds them. A reference with a digest is never
// local.
func (i *Images) local(ctx context.Context, ref reference) (runtime.Image, bool, error) {
	// The engine also finds the tag of a stored image if "docker.io/" is put in front of it.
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

// Present returns the references that need no pull on this node, sorted and in the forms
// that tasks may use. It is a hint for placement: an image may have been removed since,
// and whether a task may use it is not checked.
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

// explain converts an error of ensure for the caller.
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
