package images

import (
	"context"
	"slices"
	"sync"
	"time"

	"ecs/agent/runtime/unpackstore"
	"ecs/internal/task"
)

// unpackedImages implements imageSet for the images that the agent has unpacked itself, without Docker. The methods of
// imageSet identify each of these images by its id in the unpackstore.Store.
type unpackedImages struct {
	store     *unpackstore.Store
	cfg       Config
	collector *collector
	// gone is called after an image has been removed from the node. For an image from a registry, name is
	// repository@digest. For a stored image, name is the id with which the agent has fetched it (task.ImageKey).
	gone func(name string)
	// obsolete holds the ids of the images that were deleted from the cluster's object store. When the node removes
	// such an image, it keeps the layers that the object store still has, because a newer version of the image may need
	// them.
	obsolete sync.Map
}

// list implements imageSet.
func (u *unpackedImages) list(running map[string][]string) (all []cached) {
	users := make(map[string][]string)
	for owner, digests := range running {
		for _, digest := range digests {
			users[digest] = append(users[digest], owner)
		}
	}
	for _, item := range u.store.List() {
		image := cached{set: u, name: item.ID, owner: item.Owner, used: item.Used}
		if owners := users[item.Digest]; slices.Contains(owners, item.Owner) || item.Repository != "" && len(owners) > 0 {
			image.inUse, image.used = true, time.Now()
			u.store.Touch(item.ID)
		}
		for _, p := range item.Parts {
			image.layers = append(image.layers, loadedLayer{ID: p.Dir, Bytes: max(1, p.Bytes)})
		}
		all = append(all, image)
	}
	return all
}

// remove implements imageSet.
func (u *unpackedImages) remove(ctx context.Context, id string) (removed bool, err error) {
	image, unread := u.store.Read(id)
	u.collector.users.Release(ctx, id)
	_, obsolete := u.obsolete.Load(id)
	if err := u.store.Remove(id, obsolete); err != nil {
		return false, err
	}
	if u.obsolete.Delete(id); unread == nil {
		u.gone(image.Name)
	}
	return true, nil
}

// has reports whether matches returns true for any usable image.
func (u *unpackedImages) has(matches func(unpackstore.Image) bool) bool {
	return slices.ContainsFunc(u.store.List(), func(item unpackstore.Item) bool { return !item.Useless && matches(item.Image) })
}

// refs lists identifiers for the usable images and layers on the node. The agent reports them to the leader (see
// Images.Present), so that tasks can be placed on nodes that already have their image.
func (u *unpackedImages) refs() (all []string) {
	for _, item := range u.store.List() {
		if _, obsolete := u.obsolete.Load(item.ID); !item.Useless && !obsolete {
			all = append(all, item.Refs...)
		}
	}
	u.store.EachOwned(func(owner, content string) { all = append(all, task.StoredLayerRef(owner, content)) })
	return all
}

// removeObsolete removes the node's copies of the images and layers that were deleted from the cluster's object store.
func (u *unpackedImages) removeObsolete(ctx context.Context) {
	c := u.collector
	stored := slices.DeleteFunc(u.store.List(), func(item unpackstore.Item) bool { return item.Name == "" || item.Repository != "" })
	asked := u.store.Blobs()
	for _, item := range stored {
		asked = append(asked, item.Name)
	}
	gone, ok := u.cfg.goneBlobs(ctx, asked)
	if !ok {
		return
	}
	for id := range gone {
		u.store.ForgetBlob(id)
	}
	for _, item := range stored {
		if gone[item.Name] {
			u.obsolete.Store(item.ID, true)
			c.alone(ctx, func() {
				c.remove(ctx, cached{set: u, name: item.ID, owner: item.Owner}, "the cluster no longer has it")
			})
		}
	}
}

// removeUseless removes the images and layers that are damaged or incomplete. It also removes each layer that belongs
// to no image and has been unused for longer than keepReplaced.
func (u *unpackedImages) removeUseless(ctx context.Context) {
	c := u.collector
	u.store.Retire(c.damage.DamagedDirs()...)
	for _, item := range u.store.List() {
		if item.Useless || item.Name == "" && time.Since(item.Used) > keepReplaced {
			c.alone(ctx, func() { c.remove(ctx, cached{set: u, name: item.ID, owner: item.Owner}, "no task can use it") })
		}
	}
}
