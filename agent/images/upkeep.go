package images

import (
	"context"
	"errors"
	"sync"
	"time"

	"ecs/agent/disk"
	"ecs/agent/images/cache"
	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// tidyEvery is how often Run shrinks the image cache to its limit, and removes the node's copies of images that
	// were deleted from the cluster's object store.
	tidyEvery = 30 * time.Second
	// repairWithin is how long Images.repair keeps trying to remove a damaged image. The removal fails while containers
	// use the image.
	repairWithin = 5 * time.Second
	// repairPause is the pause between retries of the damaged image's removal.
	repairPause = 250 * time.Millisecond
)

// ErrDamaged means that the node's copy of an image is damaged. This is the node's fault, so the task is retried.
var ErrDamaged = errors.New("the node's copy of the image is damaged, and will be fetched again once no container uses it")

// Run periodically cleans up the node's images and checks them for damage, until ctx ends. Before it returns, it
// cancels the downloads that are still running in the background.
func (i *Images) Run(ctx context.Context) {
	unpacked := i.cfg.Direct.Layers()
	var loops sync.WaitGroup
	loops.Go(func() { i.damage.Run(ctx) })
	loops.Go(func() { unpacked.Run(ctx) })
	loops.Go(func() {
		if wait.Signal(ctx, unpacked.Opened()) == nil {
			i.collector.RemoveUseless(ctx) // An earlier agent process may have left partly unpacked layers.
		}
	})
	adopted := false
	for wait.Sleep(ctx, tidyEvery) == nil {
		adopted = adopted || i.collector.AdoptTags(ctx) == nil
		i.collector.RemoveUseless(ctx)
		i.collector.Trim(ctx, i.cfg.CacheBytes)
		if i.cfg.Blobs != nil {
			i.collector.RemoveDeleted(ctx, i.cfg.Blobs.Existing)
		}
		i.catalog.Save()
	}
	i.close()
	loops.Wait()
}

// close ends the work that continues in the background, and saves the list of images.
func (i *Images) close() {
	i.fetcher.Close()
	i.remote.permissions.close()
	i.catalog.Close()
}

// Users knows which images the node's containers use.
type Users = cache.Users

// SetUsers tells Images where to ask which images are in use, so that it does not remove those images. SetUsers must be
// called before the other methods of Images.
func (i *Images) SetUsers(users Users) { i.collector.SetUsers(users) }

// DiskCache returns the interface that the disk manager calls to free space by removing images.
func (i *Images) DiskCache() disk.Cache { return diskCache{i.collector, i.cfg.DropPartial} }

// diskCache implements disk.Cache.
type diskCache struct {
	*cache.Collector
	dropPartial func(context.Context) error
}

// DropPartial implements disk.Cache.
func (d diskCache) DropPartial(ctx context.Context) error { return d.dropPartial(ctx) }

// Damage returns the detector that checks downloaded images for damage. It returns nil if i is nil.
func (i *Images) Damage() *damage.Detector {
	if i == nil {
		return nil
	}
	return i.damage
}

// damagedImages returns the names of the images to remove before a damaged image can be downloaded again. It returns
// nil if the image is not damaged. The arguments image and err are the results of looking up or downloading the image.
//
// The list has every downloaded image that contains one of the damaged layers, because Docker keeps a layer as long as
// any image contains it.
func (i *Images) damagedImages(ctx context.Context, image runtime.Image, err error) []string {
	if i.cfg.Direct.Layers().Has(image.ID) {
		// The agent has unpacked this image itself, without Docker. Images.find has already replaced any damaged layers
		// of such an image.
		return nil
	}
	lost, ok := errors.AsType[*runtime.UnreadableImage](err)
	if !ok || !i.collector.Owns(lost.Ref) {
		return i.damage.DamagedNames(image.ID)
	}
	id := i.damage.IDOf(lost.Ref)
	i.damage.CheckAfterFailedStart(ctx, id, lost.Error())
	return append(i.damage.DamagedNames(id), lost.Ref)
}

// repair removes a damaged image and downloads it again. That is impossible if the pull policy is "never", or if
// containers still use the image after the timeout repairWithin. repair then returns ErrDamaged, so that the task goes
// to another node.
//
// If this node has already refused the task once, probably no other node can take it. repair then returns the damaged
// image instead of the error, provided that its ID is known. The task might never read the damaged files.
func (i *Images) repair(ctx context.Context, q Request, damaged runtime.Image, names []string) (runtime.Image, error) {
	for began := time.Now(); q.Pull != task.PullNever && time.Since(began) < repairWithin; {
		if i.collector.RemoveDamaged(ctx, names) {
			return i.find(ctx, q)
		}
		if err := wait.Sleep(ctx, repairPause); err != nil {
			return runtime.Image{}, err
		}
	}
	if q.refusedBefore && damaged.ID != "" {
		return damaged, nil
	}
	return runtime.Image{}, ErrDamaged
}
