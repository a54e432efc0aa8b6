package cache

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"ecs/agent/disk"
	"ecs/agent/runtime"
	"ecs/internal/wait"
)

const (
	// requestGrace is how long an image is protected from removal after a task has asked for it. It covers the short
	// delay until Users.Running begins to report the image as in use.
	requestGrace = time.Second
	// idleAfter is how long an image must have been unused before routine cleanup may remove it. When the disk is short
	// of space, RemoveUnused does not wait that long.
	idleAfter = time.Minute
	// retryRemovalAfter is how long the Collector skips an image after its removal has failed.
	retryRemovalAfter = 10 * time.Second
)

// Users knows which images the node's containers use. Its methods are safe for concurrent use.
type Users interface {
	// Running returns the digests of the images that the node's unfinished attempts use, grouped by owner.
	Running() map[string][]string
	// Release removes the warm containers that use the image with the given id, so that the image can be removed. A
	// warm container is one that was started in advance and has no task yet.
	Release(ctx context.Context, id string)
}

// noUsers implements Users for a node without containers.
type noUsers struct{}

func (noUsers) Running() map[string][]string    { return nil }
func (noUsers) Release(context.Context, string) {}

// sizeOf returns the total size of the images. A layer that several images share counts only once. The container engine
// shares a layer between two images only if all their lower layers are the same too. Otherwise it stores the layer
// twice, so the layer counts twice.
func sizeOf(images []Image) (total int64) {
	// A chain is a layer together with all layers below it. The loop numbers the distinct chains, starting at 1, and
	// adds the size of a chain's top layer when it first sees that chain.
	type chain struct {
		parent int // parent is the number of the chain without its top layer, or 0 for a single layer.
		id     string
	}
	chainNumbers := make(map[chain]int)
	for _, image := range images {
		var current chain
		for _, l := range image.Layers {
			current.id = l.ID
			if chainNumbers[current] == 0 {
				number := len(chainNumbers) + 1
				chainNumbers[current] = number
				total += l.Bytes
			}
			// An absolute path as ID means that the agent has unpacked the layer itself, outside the engine. Images
			// share such a layer even if the layers below it differ. So current.parent is not set, and the layer is
			// identified by its ID alone.
			if !filepath.IsAbs(l.ID) {
				current.parent = chainNumbers[current]
			}
		}
	}
	return total
}

// Collector removes the images of a Catalog. Its methods are safe for concurrent use.
type Collector struct {
	catalog *Catalog
	users   Users
	// failedAt maps the handle of an image to the time at which its removal last failed.
	failedAt sync.Map
	// removing is a semaphore that lets only one removal run at a time.
	removing chan struct{}
}

// NewCollector returns the Collector of a Catalog.
func NewCollector(catalog *Catalog) *Collector {
	return &Collector{catalog: catalog, users: noUsers{}, removing: make(chan struct{}, 1)}
}

// SetUsers tells the Collector where to ask which images are in use. It must be called before the other methods.
func (c *Collector) SetUsers(users Users) { c.users = users }

// list returns the images that belong to the agent.
func (c *Collector) list() []Image {
	return slices.DeleteFunc(c.catalog.List(c.users.Running()), func(image Image) bool { return image.Foreign })
}

// Owns reports whether the image with the given Image.Handle belongs to the agent.
func (c *Collector) Owns(handle string) bool {
	return slices.ContainsFunc(c.list(), func(image Image) bool { return image.Handle == handle })
}

// removable returns the images that have been unused for at least the given duration. If an attempt to remove an image
// has failed, that image is left out for the next 10 seconds (retryRemovalAfter).
func (c *Collector) removable(age time.Duration) []Image {
	return slices.DeleteFunc(c.list(), func(image Image) bool {
		failedAt, ok := c.failedAt.Load(image.Handle)
		failedRecently := ok && time.Since(failedAt.(time.Time)) < retryRemovalAfter
		usedRecently := time.Since(image.Used).Abs() < age
		return image.InUse || usedRecently || failedRecently
	})
}

// nextToRemove returns the least recently used image of the owner whose images take the most space. An owner with many
// images therefore can't displace the few images of other owners.
func nextToRemove(images []Image) (next Image) {
	byOwner := make(map[string][]Image)
	for _, image := range images {
		byOwner[image.Owner] = append(byOwner[image.Owner], image)
	}
	most := int64(-1)
	for _, own := range byOwner {
		if size := sizeOf(own); size > most {
			most = size
			next = slices.MinFunc(own, func(a, b Image) int { return a.Used.Compare(b.Used) })
		}
	}
	return next
}

// exclusively waits until no other removal of images is in progress, and then runs the callback. Other removals wait
// until the callback returns. If ctx ends during the wait, the callback does not run.
func (c *Collector) exclusively(ctx context.Context, do func()) {
	select {
	case c.removing <- struct{}{}:
		defer func() { <-c.removing }()
		do()
	case <-ctx.Done():
	}
}

// removeOne removes one image, and reports whether it has removed any. The candidates are the images that have not been
// used for the duration age or longer. Nothing is removed if shouldRemove(candidates) returns false. If an image can't
// be removed, removeOne tries the next candidate. The parameter why is the reason that is logged.
func (c *Collector) removeOne(ctx context.Context, age time.Duration, why string,
	shouldRemove func([]Image) bool) bool {
	gone := false
	c.exclusively(ctx, func() {
		tried := map[string]bool{}
		for !gone && ctx.Err() == nil {
			candidates := slices.DeleteFunc(c.removable(age), func(image Image) bool { return tried[image.Handle] })
			if len(candidates) == 0 || !shouldRemove(candidates) {
				return
			}
			next := nextToRemove(candidates)
			tried[next.Handle] = true
			gone = c.remove(ctx, next, why)
		}
	})
	return gone
}

// RemoveUnused removes one image that no task uses, and reports whether it did. It implements disk.Cache.
//
// It skips images that were requested within the last second (requestGrace), because a task may be about to start from
// them. If only skipped images are left, it waits a second and tries again. Without that retry, the disk manager could
// kill a task although removing an image would have been enough.
func (c *Collector) RemoveUnused(ctx context.Context) (removed bool) {
	const why = "the disk is short"
	always := func([]Image) bool { return true }
	if c.removeOne(ctx, requestGrace, why, always) {
		return true
	}
	if len(c.removable(0)) == 0 || wait.Sleep(ctx, requestGrace) != nil {
		return false
	}
	return c.removeOne(ctx, requestGrace, why, always)
}

// RemoveIdle implements disk.Cache.RemoveIdle.
func (c *Collector) RemoveIdle(ctx context.Context, lack disk.Amount) (removed bool) {
	// Remove an image only if that is likely to help: either inodes have to be freed, or the idle images add up to more
	// than a quarter of the bytes to be freed (lack.Bytes). Otherwise the disk is mostly filled by other files.
	helps := func(idle []Image) bool { return lack.Inodes > 0 || sizeOf(idle) > lack.Bytes/4 }
	return c.removeOne(ctx, idleAfter, "the disk is filling up", helps)
}

// Trim removes idle images (those unused for idleAfter) until their total size is at most limit bytes. A limit of 0
// means no limit.
func (c *Collector) Trim(ctx context.Context, limit int64) {
	tooLarge := func(idle []Image) bool { return limit > 0 && sizeOf(idle) > limit }
	for ctx.Err() == nil {
		if !c.removeOne(ctx, idleAfter, "the cache is full", tooLarge) {
			return
		}
	}
}

// RemoveDamaged checks the named images again, and removes those that are still damaged. It returns true if none of the
// damaged images is left. If any of them is in use, it removes nothing and returns false.
func (c *Collector) RemoveDamaged(ctx context.Context, names []string) (gone bool) {
	// Check each image again. Since the damage was found, the agent may have removed the image and downloaded an intact
	// copy for another task.
	isIntact := func(name string) bool {
		found, err := c.catalog.cfg.Engine.Inspect(ctx, name)
		unreadable := errors.As(err, new(*runtime.UnreadableImage))
		return !unreadable && len(c.catalog.cfg.Damage.DamagedNames(found.ID)) == 0
	}
	c.exclusively(ctx, func() {
		damaged := slices.DeleteFunc(c.list(), func(image Image) bool {
			return !slices.Contains(names, image.Handle) || isIntact(image.Handle)
		})
		if slices.ContainsFunc(damaged, func(image Image) bool { return image.InUse }) {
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

// remove removes an image unless a container uses it. It returns true if the image is no longer in the Catalog.
func (c *Collector) remove(ctx context.Context, image Image, why string) bool {
	id := cmp.Or(c.catalog.cfg.Damage.IDOf(image.Handle), image.Handle)
	removed, err := c.catalog.remove(ctx, image, func(id string) { c.users.Release(ctx, id) })
	if err != nil {
		c.failedAt.Store(image.Handle, time.Now())
		if !errors.Is(err, runtime.ErrImageInUse) && ctx.Err() == nil {
			c.catalog.cfg.Log.Warn("an image can't be removed", "id", id, "err", err)
		}
		return false
	}
	if removed {
		c.catalog.cfg.Log.Info("image removed", "id", id, "owner", image.Owner, "why", why)
	}
	c.failedAt.Delete(image.Handle)
	c.catalog.cfg.Damage.Forget(image.Handle)
	return true
}
