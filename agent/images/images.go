// Package images decides which image a task runs and whether the task may use that image. It pulls missing images. It
// also removes the images that it has fetched when they are damaged or disk space runs low.
//
// The rules are:
//
//   - An image is local if the container engine has it under the requested tag, and Config.Local names it. Every
//     task may run it without a request to a registry.
//   - Any other image that the operator has built, loaded or pulled counts as absent, because it may be private or
//     outdated. The agent neither runs, reports nor removes it.
//   - For any other image, the agent asks the registry for the image's digest, with the task's own credentials.
//     The response counts as permission, but only for the same image reference, owner and credentials. It is
//     reused for a minute (PermissionTTL), or for an hour (OfflinePermissionTTL) if the registry is unreachable.
//   - The task then runs repository@digest, so moving the tag after the check has no effect. Other owners or
//     credentials need their own check, even if the image is already on the node.
//   - With the pull policy "always", local images and earlier permissions are ignored. With the pull policy
//     "never", nothing is pulled, but the permission check is the same.
//   - An item of a batch runs the image that is pinned for the batch (Request.Pin), wherever the tag points now.
//   - A stored image is an image in the cluster's own object store. It comes from the control nodes, which have
//     checked that it belongs to the task's owner.
//
// Other packages do most of the work. Package internal/registry reads from registries, and package blobs reads stored
// images. Package fetch downloads and verifies the layers, and package cache lists and removes the images.
//
// The engine keeps the agent's images under tags that no task can name, or under no tag. The agent can therefore tell
// them from local images even if it has lost all its data.
package images

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/agent/disk"
	"ecs/agent/images/cache"
	"ecs/agent/images/damage"
	"ecs/agent/images/fetch"
	"ecs/agent/runtime"
	"ecs/internal/registry"
	"ecs/internal/task"
)

// cacheEntries limits the number of entries in each of this package's caches. The keys come from tasks, for example as
// image names, so the caches could otherwise grow without bound.
const cacheEntries = 10_000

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
	// Shape holds the settings of the task's container. They decide whether Docker Engine or the agent itself starts
	// the container. The image must be in the engine only if the engine starts the container.
	Shape task.Shape
	// Key identifies an image in the cluster's object store, and is empty for any other image. If Key is set, Ref has
	// the form name@digest, as task.Spec.PinnedImage returns it.
	Key task.ImageKey
	// Pin is zero, or the image that an item of a batch must run instead of the one to which Ref points now.
	Pin task.ImagePin
	// Fresh is true if the result may become a Pin. The registry is then asked again if it is reachable, because a whole
	// batch would otherwise miss an image that was pushed just before the batch.
	Fresh bool
	// Task is the task that needs the image. It is empty if a user has asked to download the image ahead of any task (a
	// prewarm request).
	Task task.ID
	// IsRetry is true if this is not the task's first attempt. If the node already has the image, Ensure then checks
	// whether the image's registry or object store is reachable. If it is not, Ensure sets Offline in the returned
	// image.
	//
	// The leader needs to know of such an outage, because an earlier attempt may have failed on a node that had to
	// download the image. The leader would otherwise see the task succeed here, and conclude that the other node is
	// faulty.
	IsRetry bool
	// WaitLonger is true from the task's third attempt on. Ensure then waits longer for a registry or object store that
	// sends no data, because it may just be slow.
	WaitLonger bool
	// Progress is optional and must not block. It is called a few times a second while Ensure waits for a download, and
	// never after Ensure has returned. done and total count the compressed bytes of the layers to download. total is 0
	// while it is unknown, for example while the download is queued or waits for disk space.
	Progress func(done, total int64)

	// refusedBefore is true if this node has already refused the task, because of too little disk space or a damaged
	// image. The task has come back, so the agent assumes that no other node can take it. The agent then waits longer
	// for disk space, and uses a damaged image if it cannot repair the image.
	refusedBefore bool
}

// waiter says how this request waits for a download or a permission check: where progress is reported, and how long the
// request keeps waiting during an outage. Requests that share a download or a check each have their own fetch.Waiter.
func (q Request) waiter() fetch.Waiter {
	// If a task's pull timeout passes while the registry or the object store is down, BlamesSource makes the request
	// fail with the error from that server instead of the timeout. It is set for the items of a batch. An item must not
	// end as pull_timed_out just because of an outage, even if its pull timeout is very short.
	w := fetch.Waiter{Progress: q.Progress, Patience: fetch.Brief, BlamesSource: q.Task.IsItem()}
	if q.Task == "" {
		w.Patience = fetch.Unlimited
	} else if q.WaitLonger {
		w.Patience = fetch.Long
	}
	return w
}

// order returns the fetch.Order that downloads the image. For an image from a registry, pass "repository@digest" as the
// name. For a stored image, pass its task.ImageKey, the random id with which agents fetch it.
func (q Request) order(ctx context.Context, direct Direct, name string) (fetch.Order, error) {
	unpacked, err := direct.RunsUnpacked(ctx, q.Shape)
	query := cache.Query{Name: name, Ref: q.Ref, Owner: q.Owner, Unpacked: unpacked}
	return fetch.Order{Query: query, Waiter: q.waiter(), Task: q.Task, LastResort: q.refusedBefore}, err
}

// Images provides the images for a node's tasks. It is safe for concurrent use.
//
// Ensure does some work, such as a download, in background goroutines that concurrent calls may share. None of these
// goroutines is left once Run and all calls of Ensure have returned.
type Images struct {
	cfg       Config
	catalog   *cache.Catalog
	collector *cache.Collector
	fetcher   *fetch.Fetcher
	damage    *damage.Detector
	remote    *remoteImages
	stored    *storedImages
	// refusedTasks remembers the tasks that this node has refused because of too little disk space or a damaged image.
	// Ensure uses it to recognize a task that is sent here again.
	refusedTasks *lru.Cache[task.ID, struct{}]
}

// New returns an Images with the images that are listed in Config.Dir.
func New(cfg Config) *Images {
	cfg = cfg.withDefaults()
	checksums := ""
	if cfg.Dir != "" {
		checksums = filepath.Join(cfg.Dir, "image-layers.json")
	}
	i := &Images{cfg: cfg, damage: damage.Open(checksums, cfg.Log), refusedTasks: newLRU[task.ID, struct{}]()}
	unpacked := cfg.Direct.Layers()
	i.catalog = cache.Open(cache.Config{Engine: cfg.Store, Unpacked: unpacked, Damage: i.damage,
		Repository: cfg.Repository, Offered: cfg.Local.HasRepository, Dir: cfg.Dir, Log: cfg.Log})
	i.collector = cache.NewCollector(i.catalog)
	i.fetcher = fetch.New(fetch.Config{Catalog: i.catalog, Engine: cfg.Store, Unpacked: unpacked, Damage: i.damage,
		Disk: cfg.Disk, Concurrency: cfg.Concurrency, Log: cfg.Log, Metrics: cfg.Metrics})
	i.remote = newRemoteImages(cfg, i.catalog, i.fetcher)
	i.stored = &storedImages{cfg: cfg, catalog: i.catalog, fetcher: i.fetcher}
	return i
}

func newLRU[K comparable, V any]() *lru.Cache[K, V] {
	c, _ := lru.New[K, V](cacheEntries) // New fails only for a size below 1.
	return c
}

// Ensure returns an image that is on the node and that the task may run. It pulls the image if necessary. If the image
// is removed before the task starts, call Ensure again. Every call checks that the node still has the image.
//
// Cancelling ctx does not stop a download that has begun. The download continues until ctx's deadline, so that a later
// call for the same image need not start over. If the image's registry or object store is down, Ensure fails within
// seconds, and the error blames that service (task.BlameSource, see package outage). The download continues in that
// case too.
//
// An error is usually a *runtime.Failure whose reason names the image, the registry and what to do. Its outcome is
// image_not_found, image_denied, image_unavailable or image_invalid, or pull_timed_out if ctx's deadline has passed.
// Any other error comes from a cancelled ctx or from the node, for example from its container engine.
func (i *Images) Ensure(ctx context.Context, q Request) (runtime.Image, error) {
	q.refusedBefore = q.Task != "" && i.refusedTasks.Contains(q.Task)
	image, err := i.find(ctx, q)
	// This task may have joined a download that another task started. When disk space is low, that download can fail
	// with ErrTryElsewhere, which sends its tasks to other nodes. A task that this node has refused before probably has
	// no other node to go to, so it tries again here.
	for q.refusedBefore && errors.Is(err, disk.ErrTryElsewhere) {
		image, err = i.find(ctx, q)
	}
	if names := i.damagedImages(ctx, image, err); len(names) > 0 {
		image, err = i.repair(ctx, q, image, names)
	}
	if errors.Is(err, disk.ErrNoSpace) || errors.Is(err, ErrDamaged) {
		i.refusedTasks.Add(q.Task, struct{}{})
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
	image, err := i.remote.ensure(ctx, ref, q)
	if err != nil {
		err = mentionPin(explain(ctx, ref, err), q.Pin)
		return runtime.Image{}, i.cfg.mentionLocal(err, ref, q)
	}
	return image, nil
}

// Present returns the sorted names of the images that are already on this node. An image may appear under several names
// that a task could use, such as "alpine:3" and "docker.io/library/alpine:3". The list also has entries for single
// layers that an owner need not download again (see task.StoredLayerRef).
//
// The list is only a hint for the scheduler. An image may have been removed in the meantime, and Present does not check
// whether a task may use an image.
func (i *Images) Present(ctx context.Context) []string {
	tags, err := i.cfg.Store.List(ctx)
	if err != nil {
		i.cfg.Log.Debug("can't list the engine's images", "err", err)
	}
	names := map[string]bool{}
	for _, tag := range slices.DeleteFunc(tags, task.IsStoredImage) {
		if ref, err := i.cfg.parse(tag); err == nil && i.cfg.Local.HasTag(ref.local[0]) {
			names[tag] = true
			names[ref.local[0]] = true
		}
	}
	for _, asked := range i.catalog.Refs() {
		names[asked] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// explain turns an error from getting a registry image into one that names the image. If the cause is known, the result
// is a *runtime.Failure that tells the user what to do.
func explain(ctx context.Context, ref reference, err error) error {
	e, known := errors.AsType[*registry.Error](err)
	if known && !errors.As(err, new(*runtime.Failure)) {
		return &runtime.Failure{Outcome: e.Outcome, Blame: e.Blame, Reason: e.Reason, Err: e.Err}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &runtime.Failure{
			Outcome: task.PullTimedOut,
			Reason: fmt.Sprintf("image %s was not pulled before the pull timeout, because registry %s or the "+
				"network is slow: raise timeouts.pull or try again", ref.asked, ref.registry),
			Err: ctx.Err(),
		}
	}
	if ctx.Err() != nil {
		return fmt.Errorf("image %s: %w", ref.asked, context.Cause(ctx))
	}
	if f, ok := errors.AsType[*runtime.Failure](err); ok {
		return f
	}
	return fmt.Errorf("image %s: %w", ref.asked, err)
}
