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
	// requestGrace is how long an image is protected from removal after a task has asked for it. During that time,
	// Users.Running may not list the image yet.
	requestGrace = time.Second
	// idleAfter is how long an image must have been unused before it may be removed from a disk that is not short.
	idleAfter = time.Minute
	// retryRemovalAfter is how long the collector skips an image after its removal has failed.
	retryRemovalAfter = 10 * time.Second
)

// imageSet is a list of images that this agent has fetched.
type imageSet interface {
	// list returns the images of the set, and sets the last use of the running images to now. running is the result of
	// Users.Running.
	list(running map[string][]string) []cached
	// remove removes an image. If the image is already gone or no longer belongs to the agent, remove only drops its
	// record, and removed is false. The error is runtime.ErrImageInUse if a container uses the image.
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

// sizeOf returns the total size of the images, in which a shared layer counts once. The engine shares a layer only
// between images that have the same layers below it.
func sizeOf(images []cached) (total int64) {
	// A position identifies a layer together with the layers below it. Each position gets a number, starting at 1.
	type position struct {
		below int // This is the number of the position below, or 0 for the lowest layer.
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
			// An absolute ID is a directory that the agent has unpacked. Such a layer is shared whatever lies below it.
			if !filepath.IsAbs(l.ID) {
				at.below = numbers[at]
			}
		}
	}
	return total
}

// collector removes pulled and stored images. Its methods are safe for concurrent use.
type collector struct {
	cfg    Config
	sets   []imageSet
	damage *damage.Detector
	users  Users
	// failedAt maps the name of an image to the time at which its removal last failed.
	failedAt sync.Map
	// turn is a semaphore with a capacity of one. It is held during a removal.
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

// alone waits until no other removal runs and then calls do. If ctx ends first, do is not called.
func (c *collector) alone(ctx context.Context, do func()) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
		do()
	case <-ctx.Done():
	}
}

// removeOne removes one of the images that have been unused for at least age. It first passes all those images to
// wanted, and does nothing if wanted returns false. If the engine refuses to remove an image, removeOne tries the next.
// It reports whether an image is gone.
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

// removeUnused implements disk.Cache.RemoveUnused. If all unused images were in use a moment ago, it waits until one of
// them may be removed. The disk manager would otherwise end a task although removing an image could still free space.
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

// trim removes the records of failed pulls. It then removes idle images until they fit into Config.CacheBytes.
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
	// Another task may have repaired an image in the meantime.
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

// remove removes an image unless a container uses it, and reports whether its set no longer has the image.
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

// engineImageSet implements imageSet for images that the engine holds, whether they were pulled or loaded.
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

// remove implements imageSet. If somebody has tagged a pulled image, the image no longer belongs to the agent. It then
// stays on the engine, and only its record is dropped.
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
