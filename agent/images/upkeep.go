package images

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// tidyEvery is the interval at which Run trims the cache and asks the cluster which stored images it still has.
	tidyEvery = 30 * time.Second
	// repairWithin is how long a task waits for the containers of a damaged image to end.
	repairWithin = 5 * time.Second
	// repairPause is the interval at which the waiting task checks whether those containers have ended.
	repairPause = 250 * time.Millisecond
)

// ErrDamaged means that the node's copy of an image is damaged. This is the node's fault, so the task is retried.
var ErrDamaged = errors.New("the node's copy of the image is damaged, and will be fetched again once no container uses it")

// Run maintains the images on the node until ctx ends. It then cancels the pulls that have outlived their callers.
func (i *Images) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { i.damage.Run(ctx) })
	loops.Go(func() { i.unpacked.store.Run(ctx) })
	loops.Go(func() {
		if wait.Signal(ctx, i.unpacked.store.Opened()) == nil {
			i.unpacked.removeUseless(ctx) // An earlier process may have left partial layers.
		}
	})
	for wait.Sleep(ctx, tidyEvery) == nil {
		i.collector.trim(ctx)
		i.stored.removeObsolete(ctx, i.collector)
		i.unpacked.removeObsolete(ctx)
		i.unpacked.removeUseless(ctx)
		i.pulled.save()
	}
	defer time.AfterFunc(stopGrace, i.stored.abort).Stop()
	loops.Wait()
	i.pulls.close()
	i.stored.loads.close()
	i.pulled.file.Wait()
	i.stored.loaded.file.Wait()
	i.pulled.save()
	i.stored.loaded.save()
}

// Damage returns the detector that checks the fetched images. i may be nil.
func (i *Images) Damage() *damage.Detector {
	if i == nil {
		return nil
	}
	return i.damage
}

// damaged takes the results of find, and returns the names of the fetched images that must be removed to repair the
// found image. These are all images that share a damaged layer, because the engine keeps a layer as long as any image
// has it.
func (i *Images) damaged(ctx context.Context, image runtime.Image, err error) []string {
	if i.unpacked.store.Has(image.ID) {
		// The agent has unpacked this image itself, so find has already replaced any damaged layers.
		return nil
	}
	lost, ok := errors.AsType[*runtime.UnreadableImage](err)
	if !ok || !slices.ContainsFunc(i.collector.list(), func(own cached) bool { return own.name == lost.Ref }) {
		return i.damage.DamagedWith(image.ID)
	}
	id := i.damage.IDOf(lost.Ref)
	i.damage.Examine(ctx, id, lost.Error())
	return append(i.damage.DamagedWith(id), lost.Ref)
}

// repair removes a damaged image and fetches it again. The removal is impossible while containers use the image. In
// that case, a task that has found no other node gets the damaged image, because the task may not need the damaged
// files.
func (i *Images) repair(ctx context.Context, q Request, damaged runtime.Image, names []string) (runtime.Image, error) {
	for began := time.Now(); q.Pull != task.PullNever && time.Since(began) < repairWithin; {
		if i.collector.removeDamaged(ctx, names) {
			return i.find(ctx, q)
		}
		if err := wait.Sleep(ctx, repairPause); err != nil {
			return runtime.Image{}, err
		}
	}
	if q.returned && damaged.ID != "" {
		return damaged, nil
	}
	return runtime.Image{}, ErrDamaged
}
