package cache

import (
	"context"
	"slices"
	"time"
)

// keepReplaced is how long the node keeps the layers of an image that was deleted from the cluster's object store. The
// image's next version can then reuse them.
const keepReplaced = 24 * time.Hour

// RemoveUseless removes the images that are damaged or incomplete. It also removes each unpacked layer that belongs to
// no image and has been unused for a day (keepReplaced).
//
// It never removes an image that was pulled without the agent, for example by an operator. It only drops the catalog's
// entry for that image once the engine no longer has it.
func (c *Collector) RemoveUseless(ctx context.Context) {
	cfg := c.catalog.cfg
	cfg.Unpacked.MarkDamaged(cfg.Damage.DamagedDirs()...)
	for _, image := range c.catalog.engine.list(nil) {
		if image.Foreign {
			c.catalog.confirm(ctx, image.Handle)
		}
	}
	c.exclusively(ctx, func() {
		for _, image := range c.list() {
			unused := time.Since(image.Used)
			// The engine may still finish a pull after the agent has given up on it. So an incompletely pulled image
			// stays in the catalog until it has been unused for a minute (idleAfter). Otherwise the agent would not
			// know of an image that arrives late, and would never remove it. A pulled image is one whose Handle equals
			// its Name.
			pending := !image.Unpacked && (image.InUse || image.Handle == image.Name && unused < idleAfter)
			abandoned := image.Unpacked && image.Name == "" && unused > keepReplaced
			if !image.Usable && !pending || abandoned {
				c.remove(ctx, image, "no task can use it")
			}
		}
	})
}

// AdoptTags finds images that have one of the agent's tags in the engine, but are missing from the agent's catalog. An
// earlier agent process may have ended before it recorded them. AdoptTags records these images as incomplete, so that
// RemoveUseless removes them. It returns an error if the engine cannot list its tags.
func (c *Collector) AdoptTags(ctx context.Context) error {
	tags, err := c.catalog.cfg.Engine.List(ctx)
	c.catalog.engine.adopt(tags)
	return err
}

// RemoveDeleted removes the node's copies of the images and layers that were deleted from the cluster's object store.
// The callback receives ids of stored images and layers, and must return the ids that the object store still has.
func (c *Collector) RemoveDeleted(ctx context.Context, existing func(context.Context, []string) ([]string, error)) {
	catalog := c.catalog
	stored := slices.DeleteFunc(c.list(), func(image Image) bool {
		_, _, fromRegistry := splitName(image.Name)
		return fromRegistry || image.Name == ""
	})
	gone, err := catalog.goneBlobs(ctx, stored, existing)
	if err != nil {
		catalog.cfg.Log.Debug("can't find out which stored images the cluster still has", "err", err)
		return
	}
	for id := range gone {
		catalog.cfg.Unpacked.ForgetBlob(id)
	}
	c.exclusively(ctx, func() {
		obsolete := catalog.engine.obsolete(gone)
		for _, image := range stored {
			if image.Unpacked && gone[image.Name] {
				catalog.deleted.Store(image.Handle, true)
			} else if !slices.Contains(obsolete, image.Handle) {
				continue
			}
			c.remove(ctx, image, "the cluster no longer has it")
		}
	})
}

// goneBlobs returns the ids of the node's stored images and layers that the object store no longer has.
func (c *Catalog) goneBlobs(ctx context.Context, stored []Image,
	existing func(context.Context, []string) ([]string, error)) (map[string]bool, error) {
	ids := c.cfg.Unpacked.Blobs()
	for _, image := range stored {
		ids = append(ids, image.Name)
		if image.Unpacked {
			continue
		}
		for _, layer := range image.Layers {
			ids = append(ids, layer.ID)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	if len(ids) == 0 {
		return nil, nil
	}
	kept, err := existing(ctx, ids)
	if err != nil {
		return nil, err
	}
	gone := make(map[string]bool)
	for _, id := range ids {
		gone[id] = true
	}
	for _, id := range kept {
		delete(gone, id)
	}
	return gone, nil
}

// obsolete returns the tags of the stored images that should be removed from the engine, because they were deleted from
// the object store. The parameter "gone" is the set of deleted image ids and layer ids.
//
// A deleted image is kept for up to 24 hours (keepReplaced) if its next version could reuse one of its layers, and no
// other image that stays in the engine has that layer. Removing the image would remove that layer too.
func (e *engineImages) obsolete(gone map[string]bool) (tags []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	held := make(map[string]bool)
	var deleted []*entry
	for _, image := range e.entries {
		if gone[image.Name] && image.Gone.IsZero() {
			image.Gone = time.Now()
		}
		if image.Complete && image.Gone.IsZero() {
			image.hold(held, gone)
		} else if image.Complete {
			deleted = append(deleted, image)
		}
	}
	slices.SortFunc(deleted, func(a, b *entry) int { return b.Used.Compare(a.Used) })
	for _, image := range deleted {
		wanted := time.Since(image.Gone) < keepReplaced && image.hold(held, gone)
		if !wanted {
			tags = append(tags, e.tag(image.Name))
		}
	}
	return tags
}

// hold adds the ids of the image's reusable layers to the set "held", and reports whether any of them was new. The set
// "gone" lists the layers that were deleted from the object store. A deleted layer cannot be reused, and neither can
// any layer above it.
func (image *entry) hold(held, gone map[string]bool) (added bool) {
	for _, l := range image.Layers {
		if gone[l.ID] {
			break
		}
		added = added || !held[l.ID]
		held[l.ID] = true
	}
	return added
}
