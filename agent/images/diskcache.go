package images

import (
	"context"

	"ecs/agent/disk"
)

// Users knows which images the node's containers use. Its methods are safe for concurrent use.
type Users interface {
	// Running returns the digests of the images that attempts have received and may still use, by owner.
	Running() map[string][]string
	// Release removes the warm containers of the image with that id.
	Release(ctx context.Context, id string)
}

// noUsers is the Users of a node without containers.
type noUsers struct{}

func (noUsers) Running() map[string][]string    { return nil }
func (noUsers) Release(context.Context, string) {}

// SetUsers keeps the images that containers use from being removed. It must be called before the other methods.
func (i *Images) SetUsers(users Users) { i.collector.users = users }

// DiskCache returns the interface through which the disk manager has images removed.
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
	// A few images stay on a large disk that something else has filled, because their removal would hardly help.
	helps := func(idle []cached) bool { return lack.Inodes > 0 || sizeOf(idle) > lack.Bytes/4 }
	return d.collector.removeOne(ctx, idleAfter, "the disk is filling up", helps)
}
