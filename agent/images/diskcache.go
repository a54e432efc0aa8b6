package images

import (
	"context"

	"ecs/agent/disk"
)

// Users knows which images the node's containers use. Its methods are safe for concurrent use.
type Users interface {
	// Running maps each owner to the digests of the images that the owner's attempts may still use.
	Running() map[string][]string
	// Release removes the containers that were started in advance from the image with the given id, and that still wait
	// for a task.
	Release(ctx context.Context, id string)
}

// noUsers implements Users for a node without containers.
type noUsers struct{}

func (noUsers) Running() map[string][]string    { return nil }
func (noUsers) Release(context.Context, string) {}

// SetUsers sets the source that says which images are in use, so that those images are not removed. SetUsers must be
// called before the other methods of Images.
func (i *Images) SetUsers(users Users) { i.collector.users = users }

// DiskCache returns the interface that the disk manager calls to free space by removing images.
func (i *Images) DiskCache() disk.Cache { return diskCache{i.collector} }

// diskCache implements disk.Cache.
type diskCache struct {
	collector *collector
}

// DropPartial implements disk.Cache.
func (d diskCache) DropPartial(ctx context.Context) error {
	if d.collector.cfg.DropPartial == nil {
		return nil
	}
	return d.collector.cfg.DropPartial(ctx)
}

// RemoveUnused implements disk.Cache.
func (d diskCache) RemoveUnused(ctx context.Context) (removed bool) {
	return d.collector.removeUnused(ctx)
}

// RemoveIdle implements disk.Cache.
func (d diskCache) RemoveIdle(ctx context.Context, lack disk.Amount) (removed bool) {
	// Remove idle images only if they could free over a quarter of the missing bytes, or if inodes are missing.
	// Removing a few images would hardly help on a large disk that something else has filled.
	helps := func(idle []cached) bool { return lack.Inodes > 0 || sizeOf(idle) > lack.Bytes/4 }
	return d.collector.removeOne(ctx, idleAfter, "the disk is filling up", helps)
}
