package images

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// requestGrace is how long an image is protected from removal after a task has asked for it. It covers the short
	// delay until Users.Running begins to report the image as in use.
	requestGrace = time.Second
	// idleAfter is how long an image must have been unused before routine cleanup may remove it. When the disk is short
	// of space, removeUnused does not wait that long.
	idleAfter = time.Minute
	// retryRemovalAfter is how long the collector skips an image after its removal has failed.
	retryRemovalAfter = 10 * time.Second
)

// imageSet is a list of images that this agent has fetched.
type imageSet interface {
	// list returns the images of the set. Its argument maps each owner to the digests of the images that the owner's
	// tasks are using. list sets the last use of those images to the current time.
	list(running map[string][]string) []cached
	// remove removes an image. If the image is already gone or no longer belongs to the agent, remove only drops the
	// record of the image and returns false. The error is runtime.ErrImageInUse if a container uses the image.
	remove(ctx context.Context, name string) (removed bool, err error)
}

// cached is a snapshot of one image of an imageSet.
type cached struct {
	set    imageSet
	name   string // The name identifies the image within its set.
	owner  string
	used   time.Time
	inUse  bool
	layers []loadedLayer
}

// sizeOf returns the total size of the images, and counts a shared layer only once. In the engine, two images share a
// layer only if all the layers below that layer are the same too.
func sizeOf(images []cached) (total int64) {
	// A position identifies a layer together with the layers below it. The loop numbers the distinct positions,
	// starting at 1, and adds a layer's size only when its position is new.
	type position struct {
		below int // below is the number of the position directly under this layer, or 0 if there is none.
		id    string
	}
	numbers := make(map[position]int)
	for _, image := range images {
		var at position
		for _, l := range image.layers {
			at.id = l.ID
			if numbers[at] == 0 {
				number := len(numbers) + 1
				numbers[at] = number
				total += l.Bytes
			}
			// If the ID is an absolute path, the agent itself has unpacked the layer into that directory. Unlike the
			// engine's layers, such a layer is shared even by images whose lower layers differ, so at.below is left
			// unchanged.
			if !filepath.IsAbs(l.ID) {
				at.below = numbers[at]
			}
		}
	}
	return total
}

// collector removes images that the agent has fetched from registries or from the cluster's object store. Its methods
// are safe for concurrent use.
type collector struct {
	cfg    Config
	sets   []imageSet
	damage *damage.Detector
	users  Users
	// failedAt maps the name of an image to the time at which its removal last failed.
	failedAt sync.Map
	// turn is a semaphore that lets only one removal run at a time.
	turn chan struct{}
}

func (c *collector) list() (all []cached) {
	running := c.users.Running()
	for _, s := range c.sets {
		all = append(all, s.list(running)...)
	}
	return all
}

// unused returns the images that can be removed now and have been unused for at least age.
func (c *collector) unused(age time.Duration) []cached {
	return slices.DeleteFunc(c.list(), func(image cached) bool {
		failedAt, ok := c.failedAt.Load(image.name)
		failedRecently := ok && time.Since(failedAt.(time.Time)) < retryRemovalAfter
		usedRecently := time.Since(image.used).Abs() < age
		return image.inUse || usedRecently || failedRecently
	})
}

// nextToRemove returns the least recently used image of the owner whose images take the most space. An owner with many
// images therefore can't displace the few images of other owners.
func nextToRemove(images []cached) (next cached) {
	byOwner := make(map[string][]cached)
	for _, image := range images {
		byOwner[image.owner] = append(byOwner[image.owner], image)
	}
	most := int64(-1)
	for _, own := range byOwner {
		if size := sizeOf(own); size > most {
			most = size
			next = slices.MinFunc(own, func(a, b cached) int { return a.used.Compare(b.used) })
		}
	}
	return next
}

// alone runs do() while no other removal of images is in progress. If ctx ends while it waits for its turn, it returns
// without running do().
func (c *collector) alone(ctx context.Context, do func()) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
		do()
	case <-ctx.Done():
	}
}

// removeOne removes one of the images that have been unused for at least age, and reports whether it succeeded. It
// first passes the candidates to the function wanted, and removes nothing if wanted returns false. If the engine
// refuses to remove an image, removeOne tries the next candidate.
func (c *collector) removeOne(ctx context.Context, age time.Duration, why string, wanted func([]cached) bool) bool {
	gone := false
	c.alone(ctx, func() {
		tried := map[string]bool{}
		for !gone && ctx.Err() == nil {
			candidates := slices.DeleteFunc(c.unused(age), func(image cached) bool { return tried[image.name] })
			if len(candidates) == 0 || !wanted(candidates) {
				return
			}
			next := nextToRemove(candidates)
			tried[next.name] = true
			gone = c.remove(ctx, next, why)
		}
	})
	return gone
}

// removeUnused implements disk.Cache.RemoveUnused. It skips images that were used very recently (within requestGrace),
// because a task may be about to start from them. If only such images are left, it waits for requestGrace and tries
// again. If it gave up instead, the disk manager could kill a task to free space that removing an image would have
// freed.
func (c *collector) removeUnused(ctx context.Context) (removed bool) {
	const why = "the disk is short"
	always := func([]cached) bool { return true }
	if c.removeOne(ctx, requestGrace, why, always) {
		return true
	}
	if len(c.unused(0)) == 0 || wait.Sleep(ctx, requestGrace) != nil {
		return false
	}
	return c.removeOne(ctx, requestGrace, why, always)
}

// trim first removes the images of size 0, which failed pulls have left in the cache. It then removes idle images
// (those unused for idleAfter) until their total size is at most Config.CacheBytes.
func (c *collector) trim(ctx context.Context) {
	c.alone(ctx, func() {
		for _, image := range c.unused(idleAfter) {
			if len(image.layers) == 1 && image.layers[0].Bytes == 0 {
				c.remove(ctx, image, "its pull has failed")
			}
		}
	})
	tooLarge := func(idle []cached) bool { return c.cfg.CacheBytes > 0 && sizeOf(idle) > c.cfg.CacheBytes }
	for ctx.Err() == nil {
		if !c.removeOne(ctx, idleAfter, "the cache is full", tooLarge) {
			return
		}
	}
}

// removeDamaged removes the named images that are still damaged, and reports whether all of them are gone. If any of
// the damaged images is in use, it removes nothing.
func (c *collector) removeDamaged(ctx context.Context, names []string) (gone bool) {
	// Check each image again. Since the damage was found, the agent may have removed the image and downloaded an intact
	// copy for another task.
	isIntact := func(name string) bool {
		found, err := c.cfg.Store.Inspect(ctx, name)
		return !errors.As(err, new(*runtime.UnreadableImage)) && len(c.damage.DamagedWith(found.ID)) == 0
	}
	c.alone(ctx, func() {
		damaged := slices.DeleteFunc(c.list(), func(image cached) bool {
			return !slices.Contains(names, image.name) || isIntact(image.name)
		})
		if slices.ContainsFunc(damaged, func(image cached) bool { return image.inUse }) {
			return
		}
		for _, image := range damaged {
			if !c.remove(ctx, image, "it is damaged") {
				return
			}
		}
		gone = true
	})
	return gone
}

// remove removes an image unless a container uses it. It returns true if the image is no longer in its imageSet.
func (c *collector) remove(ctx context.Context, image cached, why string) bool {
	id := cmp.Or(c.damage.IDOf(image.name), image.name)
	removed, err := image.set.remove(ctx, image.name)
	if err != nil {
		c.failedAt.Store(image.name, time.Now())
		if !errors.Is(err, runtime.ErrImageInUse) && ctx.Err() == nil {
			c.cfg.Log.Warn("an image can't be removed", "id", id, "err", err)
		}
		return false
	}
	if removed {
		c.cfg.Log.Info("image removed", "id", id, "owner", image.owner, "why", why)
	}
	c.failedAt.Delete(image.name)
	c.damage.Forget(image.name)
	return true
}

// engineImageSet implements imageSet for images that the container engine holds. These images were either pulled from a
// registry or loaded from the cluster's object store.
type engineImageSet struct {
	images interface {
		list(running map[string][]string) []cached
		forget(name string)
	}
	collector *collector
}

func (s engineImageSet) list(running map[string][]string) []cached {
	all := s.images.list(running)
	for i := range all {
		all[i].set = s
	}
	return all
}

// remove implements imageSet. The agent tags the stored images that it loads, but never the images that it pulls. If a
// pulled image has a tag, somebody else, such as the operator, wants to keep it. remove then leaves the image in the
// engine and drops only the agent's record of it.
func (s engineImageSet) remove(ctx context.Context, name string) (removed bool, err error) {
	found, err := s.collector.cfg.Store.Inspect(ctx, name)
	if errors.As(err, new(*runtime.UnreadableImage)) {
		found.ID = s.collector.damage.IDOf(name)
		err = nil
	}
	belongsToAgent := !found.Tagged || task.IsStoredImage(name)
	if err == nil && belongsToAgent {
		s.collector.users.Release(ctx, found.ID)
		err = s.collector.cfg.Store.Remove(ctx, name)
		removed = err == nil
	}
	if err != nil && !errors.Is(err, runtime.ErrNoImage) {
		return false, err
	}
	s.images.forget(name)
	return removed, nil
}
