package images

import (
	"context"
	"errors"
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

// Run looks after the images on the engine until ctx ends. It then ends the pulls that have outlived their callers.
func (i *Images) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { i.downloads.guard(ctx) })
	loops.Go(func() { i.surveyor.run(ctx) })
	for wait.Sleep(ctx, tidyEvery) == nil {
		i.collector.trim(ctx)
		i.stored.removeObsolete(ctx, i.collector)
		i.pulled.save()
	}
	loops.Wait()
	i.pulls.close()
	i.stored.loads.close()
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

// repair fetches a damaged image again. If containers hold it, a task that has found no other node gets it as it is, because
// it may not need the damaged files.
func (i *Images) repair(ctx context.Context, q Request, damaged runtime.Image) (runtime.Image, error) {
	for began := time.Now(); q.Pull != task.PullNever && time.Since(began) < repairWithin; {
		if i.collector.removeDamaged(ctx, damaged.ID) {
			return i.find(ctx, q)
		}
		if err := wait.Sleep(ctx, roomPause); err != nil {
			return runtime.Image{}, err
		}
	}
	if q.returned {
		return damaged, nil
	}
	return runtime.Image{}, ErrDamaged
}
