package disk

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"ecs/internal/wait"
)

const (
	// cleanupTimeout is how long decisions wait for one step of the cache. After that, the engine is assumed to hang.
	cleanupTimeout = 2 * time.Minute
	// criticalCleanupTimeout replaces cleanupTimeout on a critical disk.
	criticalCleanupTimeout = 15 * time.Second
	// After the cache has found no image to remove, it is not asked again for unusedPause, or for idlePause in the case
	// of idle images.
	unusedPause = time.Second
	idlePause   = 30 * time.Second
	// The engine gets dropTries tries to drop partial layers, dropPause apart, before good images are removed instead.
	// If all tries fail, they are repeated after dropRetryPause.
	dropTries      = 3
	dropPause      = 500 * time.Millisecond
	dropRetryPause = 10 * time.Second
)

// Cache is the image cache. The Manager calls one of its methods at a time.
type Cache interface {
	// DropPartial frees the layers that failed downloads have left.
	DropPartial(ctx context.Context) error
	// RemoveUnused removes one image that no task uses. It returns false if it could remove none.
	RemoveUnused(ctx context.Context) (removed bool)
	// RemoveIdle removes one image that no task has used for a minute. It returns false if it could remove none, or
	// if all such images together would free only a small part of what the disk lacks.
	RemoveIdle(ctx context.Context, lack Amount) (removed bool)
}

// cleaner runs the steps of the Cache in the background, and remembers what the Cache has left to free.
type cleaner struct {
	cache   Cache // nil if the node has none
	log     *slog.Logger
	results chan bool // receives the success of each step
	workers *sync.WaitGroup

	running      Step
	began        time.Time // when the running step began
	lastProgress time.Time

	partial    bool      // failed downloads may have left layers, also those of an earlier process
	dropAfter  time.Time // when DropPartial may be tried again
	searchedAt time.Time // when the last search for an unused image began
	// noUnusedAt and noIdleAt say when the cache last reported that it has no such image.
	noUnusedAt time.Time
	noIdleAt   time.Time
}

// state returns what the cache can free. lastRemoval is when a container was last removed, which may have left its
// image unused.
func (c *cleaner) state(s Sample, lastRemoval time.Time) CacheState {
	now, timeout := time.Now(), cleanupTimeout
	if s.below(levelCritical) {
		timeout = criticalCleanupTimeout
	}
	hangs := c.running != 0 && now.Sub(c.began) > timeout
	if c.cache == nil || hangs {
		return CacheState{LastProgress: c.lastProgress}
	}
	return CacheState{
		Partial:      c.partial && !now.Before(c.dropAfter),
		Unused:       now.Sub(c.noUnusedAt) > unusedPause || lastRemoval.After(c.searchedAt),
		Idle:         now.Sub(c.noIdleAt) > idlePause,
		Running:      c.running,
		LastProgress: c.lastProgress,
	}
}

// start begins a step. Its result has to be passed to finish.
func (c *cleaner) start(ctx context.Context, step Step, s Sample) {
	c.running = step
	c.began = time.Now()
	c.workers.Go(func() {
		var ok bool
		switch step {
		case DropPartial:
			ok = c.dropPartial(ctx)
		case RemoveImage:
			ok = c.cache.RemoveUnused(ctx)
		case RemoveIdleImage:
			ok = c.cache.RemoveIdle(ctx, s.lack(s.Size.times(idleShare)))
		}
		_ = wait.Send(ctx, c.results, ok) // It fails only when the agent stops.
	})
}

func (c *cleaner) dropPartial(ctx context.Context) bool {
	for try := 1; ; try++ {
		err := c.cache.DropPartial(ctx)
		if err == nil || ctx.Err() != nil {
			return err == nil
		}
		if try == dropTries {
			c.log.Warn("the engine has not freed the layers of failed downloads", "err", err)
			return false
		}
		_ = wait.Sleep(ctx, dropPause) // The next try notices the end of ctx.
	}
}

// finish records the result of the running step.
func (c *cleaner) finish(ok bool) {
	switch {
	case c.running == DropPartial && ok:
		c.partial = false
	case c.running == DropPartial:
		c.dropAfter = time.Now().Add(dropRetryPause)
	case ok:
		c.lastProgress = time.Now()
	case c.running == RemoveImage:
		c.searchedAt = c.began
		c.noUnusedAt = time.Now()
	default:
		c.noIdleAt = time.Now()
	}
	c.running = 0
}

// downloadEnded records the end of a download, which may have left an unused image or partial layers.
func (c *cleaner) downloadEnded(leftPartial bool) {
	c.partial = c.partial || leftPartial
	c.lastProgress = time.Now()
	c.noUnusedAt = time.Time{}
}
