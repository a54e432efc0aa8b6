package images

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// tidyEvery is how often the cache is trimmed, and the cluster is asked which stored images it still has.
	tidyEvery = 30 * time.Second
	// repairWithin is how long a task waits for the containers of a damaged image to end.
	repairWithin = 5 * time.Second
)

// ErrDamaged is the node's fault, so the task is tried again.
var ErrDamaged = errors.New("the node's copy of the image is damaged, and will be fetched again once no container uses it")

// Run looks after the images on the node until ctx ends. It then ends the pulls that have outlived their callers.
func (i *Images) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { i.downloads.guard(ctx) })
	loops.Go(func() { i.surveyor.run(ctx) })
	loops.Go(func() { i.unpacked.store.Run(ctx) })
	loops.Go(func() {
		if wait.Signal(ctx, i.unpacked.store.Opened()) == nil {
			i.unpacked.removeUseless(ctx, i.collector) // an earlier process may have left partial layers
		}
	})
	for wait.Sleep(ctx, tidyEvery) == nil {
		i.collector.trim(ctx)
		i.stored.removeObsolete(ctx, i.collector)
		i.unpacked.removeObsolete(ctx, i.collector)
		i.unpacked.removeUseless(ctx, i.collector)
		i.pulled.save()
	}
	defer time.AfterFunc(stopGrace, i.stored.abort).Stop()
	loops.Wait()
	i.pulls.close()
	i.stored.loads.close()
	i.pulled.file.writing.Wait()
	i.stored.loaded.file.writing.Wait()
	i.pulled.save()
	i.stored.loaded.save()
}

// Surveyor returns the Surveyor of the fetched images. i may be nil.
func (i *Images) Surveyor() *Surveyor {
	if i == nil {
		return nil
	}
	return i.surveyor
}

// Reclaim has images removed at once because a disk is short, and reports whether that may still free some room. It does not
// block. i may be nil.
func (i *Images) Reclaim() bool {
	if i == nil {
		return false
	}
	wait.Notify(i.downloads.wake)
	return !i.downloads.exhausted.Load()
}

// MakeRoom frees so many bytes for the files of a task, in the same way as for an image. It returns when they are free, when
// there is no hope of that, or when ctx ends. i may be nil.
func (i *Images) MakeRoom(ctx context.Context, owner string, id task.ID, bytes int64) {
	if i != nil {
		_ = i.downloads.run(ctx, Request{Owner: owner, Task: id, returned: true}, fixed(bytes), func(context.Context, func(int64)) error { return nil }) // the caller measures the disk
	}
}

// damaged returns the names of the fetched images that must be removed to repair what find has returned. The engine
// keeps a layer as long as any image has it.
func (i *Images) damaged(ctx context.Context, image runtime.Image, err error) []string {
	if i.unpacked.store.Has(image.ID) { // find has replaced its damaged layers
		return nil
	}
	lost, ok := errors.AsType[*runtime.UnreadableImage](err)
	if !ok || !slices.ContainsFunc(i.collector.list(), func(own cached) bool { return own.name == lost.Ref }) {
		return i.surveyor.damagedWith(image.ID)
	}
	id := i.surveyor.IDOf(lost.Ref)
	i.surveyor.Examine(ctx, id, lost.Error())
	return append(i.surveyor.damagedWith(id), lost.Ref)
}

// repair fetches a damaged image again. If containers hold it, a task that has found no other node gets it as it is, because
// it may not need the damaged files.
func (i *Images) repair(ctx context.Context, q Request, damaged runtime.Image, names []string) (runtime.Image, error) {
	for began := time.Now(); q.Pull != task.PullNever && time.Since(began) < repairWithin; {
		if i.collector.removeDamaged(ctx, names) {
			return i.find(ctx, q)
		}
		if err := wait.Sleep(ctx, roomPause); err != nil {
			return runtime.Image{}, err
		}
	}
	if q.returned && damaged.ID != "" {
		return damaged, nil
	}
	return runtime.Image{}, ErrDamaged
}
