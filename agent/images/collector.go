package images

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

const (
	// justAsked is how long an image is safe after a task has asked for it, because Node.Running may not show that yet.
	justAsked = time.Second
	// idleAfter is how long an image must have been unused before it is removed although the disk is not short.
	idleAfter = time.Minute
	// stuckFor is how long an image is left alone after the engine has refused to remove it.
	stuckFor = 10 * time.Second
)

// shelf is a list of images that this agent has fetched.
type shelf interface {
	// list returns the images, and marks the running ones as just used. For running, see Node.Running.
	list(running map[string][]string) []cached
	// remove removes an image, or only forgets one that is gone or no longer the agent's. It returns runtime.ErrImageInUse
	// if a container uses the image.
	remove(ctx context.Context, name string) (removed bool, err error)
}

// cached is an image of a shelf at one moment.
type cached struct {
	shelf  shelf
	name   string // on its shelf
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
	cfg      Config
	shelves  []shelf
	surveyor *Surveyor
	removed  atomic.Int64  // counts the images
	stuck    sync.Map      // by name: when the engine has last refused to remove the image
	turn     chan struct{} // one slot, held during removals
}

func (c *collector) list() (all []cached) {
	running := c.cfg.Node.Running()
	for _, s := range c.shelves {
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

// removeWhile removes images that were not used for a time, as long as more returns true for the remaining ones.
func (c *collector) removeWhile(ctx context.Context, age time.Duration, why string, more func(unused []cached) bool) {
	c.alone(ctx, func() {
		for unused := c.unused(age); len(unused) > 0 && ctx.Err() == nil && more(unused); unused = c.unused(age) {
			c.remove(ctx, nextOf(unused), why)
		}
	})
}

// makeRoom removes images until the disks have that much to spare, or none is left.
func (c *collector) makeRoom(ctx context.Context, need Space) {
	if short := func([]cached) bool { return !c.cfg.Node.Room().Spare.covers(need) }; short(nil) {
		c.removeWhile(ctx, justAsked, "the disk is short", short)
	}
}

// trim removes idle images beyond Config.CacheBytes, and those that leave little room for what tasks write.
func (c *collector) trim(ctx context.Context) {
	c.alone(ctx, func() {
		for _, image := range c.unused(idleAfter) {
			if len(image.layers) == 1 && image.layers[0].Bytes == 0 {
				c.remove(ctx, image, "its pull has failed")
			}
		}
	})
	c.removeWhile(ctx, idleAfter, "the cache is full", func(unused []cached) bool {
		room, size := c.cfg.Node.Room(), sizeOf(unused)
		// A few images stay on a large disk that something else has filled, because their removal would hardly help.
		lacks := room.Comfort - room.Spare.Bytes
		return c.cfg.CacheBytes > 0 && size > c.cfg.CacheBytes || lacks > 0 && size > lacks/4 || room.Spare.Inodes < room.Comfort
	})
}

// removeDamaged removes those of the named images that are still damaged. It removes none while one is in use, and reports
// whether they are gone.
func (c *collector) removeDamaged(ctx context.Context, names []string) (gone bool) {
	whole := func(name string) bool { // another task may have repaired it
		found, err := c.cfg.Store.Inspect(ctx, name)
		return !errors.As(err, new(*runtime.UnreadableImage)) && len(c.surveyor.damagedWith(found.ID)) == 0
	}
	c.alone(ctx, func() {
		group := slices.DeleteFunc(c.list(), func(image cached) bool { return !slices.Contains(names, image.name) || whole(image.name) })
		gone = !slices.ContainsFunc(group, func(image cached) bool { return image.inUse }) &&
			!slices.ContainsFunc(group, func(image cached) bool { return !c.remove(ctx, image, "it is damaged") })
	})
	return gone
}

// remove removes an image unless a container uses it, and reports whether its shelf no longer has the image.
func (c *collector) remove(ctx context.Context, image cached, why string) bool {
	id := cmp.Or(c.surveyor.IDOf(image.name), image.name)
	removed, err := image.shelf.remove(ctx, image.name)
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
	c.removed.Add(1)
	c.surveyor.forget(image.name)
	return true
}

// engineShelf is the shelf for a list of images of the engine.
type engineShelf struct {
	images interface {
		list(running map[string][]string) []cached
		forget(name string)
	}
	cfg      *Config
	surveyor *Surveyor
}

func (s engineShelf) list(running map[string][]string) []cached {
	all := s.images.list(running)
	for i := range all {
		all[i].shelf = s
	}
	return all
}

// remove implements shelf. A pulled image that somebody has tagged is theirs from then on.
func (s engineShelf) remove(ctx context.Context, name string) (removed bool, err error) {
	found, err := s.cfg.Store.Inspect(ctx, name)
	if errors.As(err, new(*runtime.UnreadableImage)) {
		found.ID, err = s.surveyor.IDOf(name), nil
	}
	if err == nil && (!found.Tagged || task.IsStoredImage(name)) {
		s.cfg.Node.Release(ctx, found.ID)
		err = s.cfg.Store.Remove(ctx, name)
		removed = err == nil
	}
	if err != nil && !errors.Is(err, runtime.ErrNoImage) {
		return false, err
	}
	s.images.forget(name)
	return removed, nil
}
