package images

import (
	"context"
	"slices"
	"sync"
	"time"

	"ecs/agent/runtime/unpackstore"
	"ecs/internal/task"
)

// unpackedImages implements imageSet for the node's unpackstore.Store. The name of an image in this set is its id in
// the store.
type unpackedImages struct {
	store     *unpackstore.Store
	cfg       Config
	collector *collector
	gone      func(name string) // gone is called with the repository@digest or key of each removed image.
	// obsolete holds the ids of the images that the cluster no longer has. When such an image is removed, the layers
	// that the cluster still has are kept, because the image's successor may need them.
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

// refs returns the entries for Images.Present.
func (u *unpackedImages) refs() (all []string) {
	for _, item := range u.store.List() {
		if _, obsolete := u.obsolete.Load(item.ID); !item.Useless && !obsolete {
			all = append(all, item.Refs...)
		}
	}
	u.store.EachOwned(func(owner, content string) { all = append(all, task.StoredLayerRef(owner, content)) })
	return all
}

// removeObsolete removes the stored images and layers that the cluster no longer has.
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

// removeUseless removes the images and layers that are damaged or incomplete. It also removes the layers that belong to
// no image and have been unused for keepReplaced.
func (u *unpackedImages) removeUseless(ctx context.Context) {
	c := u.collector
	u.store.Retire(c.damage.DamagedDirs()...)
	for _, item := range u.store.List() {
		if item.Useless || item.Name == "" && time.Since(item.Used) > keepReplaced {
			c.alone(ctx, func() { c.remove(ctx, cached{set: u, name: item.ID, owner: item.Owner}, "no task can use it") })
		}
	}
}
