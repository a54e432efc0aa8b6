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
	// justAsked is how long an image is safe after a task has asked for it, because Users.Running may not show that yet.
	justAsked = time.Second
	// idleAfter is how long an image must have been unused before it is removed although the disk is not short.
	idleAfter = time.Minute
	// stuckFor is how long an image is left alone after the engine has refused to remove it.
	stuckFor = 10 * time.Second
)

// imageSet is a list of images that this agent has fetched.
type imageSet interface {
	// list returns the images, and marks the running ones as just used. For running, see Users.Running.
	list(running map[string][]string) []cached
	// remove removes an image, or only forgets one that is gone or no longer the agent's. It returns runtime.ErrImageInUse
	// if a container uses the image.
	remove(ctx context.Context, name string) (removed bool, err error)
}

// cached is an image of an imageSet at one moment.
type cached struct {
	set    imageSet
	name   string // in its set
	owner  string
	used   time.Time
	inUse  bool
	layers []loadedLayer
}

// sizeOf returns the size of some images. The engine shares a layer only between images that have the same layers below it.
func sizeOf(images []cached) (total int64) {
	type place struct {
		below int
		id    string
	}
	numbers := make(map[place]int)
	for _, image := range images {
		var at place
		for _, l := range image.layers {
			if at.id = l.ID; numbers[at] == 0 {
				numbers[at], total = len(numbers)+1, total+l.Bytes
			}
			if !filepath.IsAbs(l.ID) { // the agent's own directories fit on any base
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
	stuck  sync.Map      // by name: when the engine has last refused to remove the image
	turn   chan struct{} // one slot, held during removals
}

func (c *collector) list() (all []cached) {
	running := c.users.Running()
	for _, s := range c.sets {
		all = append(all, s.list(running)...)
	}
	return all
}

// unused returns the images that can be removed and were not used for a time.
func (c *collector) unused(age time.Duration) []cached {
	return slices.DeleteFunc(c.list(), func(image cached) bool {
		refused, ok := c.stuck.Load(image.name)
		return image.inUse || time.Since(image.used).Abs() < age || ok && time.Since(refused.(time.Time)) < stuckFor
	})
}

// nextOf returns the least recently used image of the owner who has the most, so that nobody displaces the few images of others.
func nextOf(images []cached) (next cached) {
	byOwner := make(map[string][]cached)
	for _, image := range images {
		byOwner[image.owner] = append(byOwner[image.owner], image)
	}
	most := int64(-1)
	for _, own := range byOwner {
		if size := sizeOf(own); size > most {
			most, next = size, slices.MinFunc(own, func(a, b cached) int { return a.used.Compare(b.used) })
		}
	}
	return next
}

// alone calls do while no other removal runs, unless ctx ends before.
func (c *collector) alone(ctx context.Context, do func()) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
		do()
	case <-ctx.Done():
	}
}

// removeOne removes the next of the images that have been unused for the given time, if wanted returns true for those
// images. It reports whether it has tried to remove one.
func (c *collector) removeOne(ctx context.Context, age time.Duration, why string, wanted func([]cached) bool) bool {
	tried := false
	c.alone(ctx, func() {
		if unused := c.unused(age); len(unused) > 0 && wanted(unused) {
			c.remove(ctx, nextOf(unused), why)
			tried = true
		}
	})
	return tried
}

// removeUnused implements disk.Cache.RemoveUnused. If all unused images were in use a moment ago, it waits until one of
// them may be removed. The disk manager would otherwise end a task although an image could still go.
func (c *collector) removeUnused(ctx context.Context) (found bool) {
	const why = "the disk is short"
	always := func([]cached) bool { return true }
	if c.removeOne(ctx, justAsked, why, always) {
		return true
	}
	if len(c.unused(0)) == 0 || wait.Sleep(ctx, justAsked) != nil {
		return false
	}
	return c.removeOne(ctx, justAsked, why, always)
}

// trim removes the records of failed pulls, and idle images beyond Config.CacheBytes.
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

// removeDamaged removes those of the named images that are still damaged. It removes none while one is in use, and reports
// whether they are gone.
func (c *collector) removeDamaged(ctx context.Context, names []string) (gone bool) {
	whole := func(name string) bool { // another task may have repaired it
		found, err := c.cfg.Store.Inspect(ctx, name)
		return !errors.As(err, new(*runtime.UnreadableImage)) && len(c.damage.DamagedWith(found.ID)) == 0
	}
	c.alone(ctx, func() {
		group := slices.DeleteFunc(c.list(), func(image cached) bool { return !slices.Contains(names, image.name) || whole(image.name) })
		gone = !slices.ContainsFunc(group, func(image cached) bool { return image.inUse }) &&
			!slices.ContainsFunc(group, func(image cached) bool { return !c.remove(ctx, image, "it is damaged") })
	})
	return gone
}

// remove removes an image unless a container uses it, and reports whether its set no longer has the image.
func (c *collector) remove(ctx context.Context, image cached, why string) bool {
	id := cmp.Or(c.damage.IDOf(image.name), image.name)
	removed, err := image.set.remove(ctx, image.name)
	if err != nil {
		if c.stuck.Store(image.name, time.Now()); !errors.Is(err, runtime.ErrImageInUse) && ctx.Err() == nil {
			c.cfg.Log.Warn("an image can't be removed", "id", id, "err", err)
		}
		return false
	}
	if removed {
		c.cfg.Log.Info("image removed", "id", id, "owner", image.owner, "why", why)
	}
	c.stuck.Delete(image.name)
	c.damage.Forget(image.name)
	return true
}

// engineImageSet is the imageSet for a list of images of the engine.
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

// remove implements imageSet. A pulled image that somebody has tagged is theirs from then on.
func (s engineImageSet) remove(ctx context.Context, name string) (removed bool, err error) {
	found, err := s.collector.cfg.Store.Inspect(ctx, name)
	if errors.As(err, new(*runtime.UnreadableImage)) {
		found.ID, err = s.collector.damage.IDOf(name), nil
	}
	if err == nil && (!found.Tagged || task.IsStoredImage(name)) {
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
