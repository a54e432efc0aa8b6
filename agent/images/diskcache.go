package images

import (
	"context"

	"ecs/agent/disk"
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

// SetUsers tells Images where to ask which images are in use, so that it does not remove those images. SetUsers must be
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
	// lack is the amount of space to free. If the disk is mostly filled by other files, removing images would hardly
	// help. So an image is removed only if the images that have not been used lately add up to more than a quarter of
	// lack.Bytes, or if inodes are needed.
	helps := func(idle []cached) bool { return lack.Inodes > 0 || sizeOf(idle) > lack.Bytes/4 }
	return d.collector.removeOne(ctx, idleAfter, "the disk is filling up", helps)
}
