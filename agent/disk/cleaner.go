package disk

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"ecs/internal/wait"
)

const (
	// cleanupTimeout is how long the Manager waits for one removal from the image cache. After that time, the Manager
	// assumes that the container engine hangs, and frees space in other ways.
	cleanupTimeout = 2 * time.Minute
	// criticalCleanupTimeout replaces cleanupTimeout when the disk is almost full: its free space is below
	// levelCritical.
	criticalCleanupTimeout = 15 * time.Second
	// unusedPause is how long the cleaner waits before it calls Cache.RemoveUnused again, after a call has removed
	// nothing.
	unusedPause = time.Second
	// idlePause is how long the cleaner waits before it calls Cache.RemoveIdle again, after a call has removed nothing.
	idlePause = 30 * time.Second
	// dropTries is how often in a row the cleaner tries to delete the layers of failed downloads.
	dropTries = 3
	// dropPause is the pause between two of those tries.
	dropPause = 500 * time.Millisecond
	// dropRetryPause is the pause after all tries have failed. Meanwhile the Manager removes unused images instead.
	dropRetryPause = 10 * time.Second
)

// Cache is the node's image cache. The Manager never calls its methods concurrently.
type Cache interface {
	// DropPartial frees the layers that failed downloads have left.
	DropPartial(ctx context.Context) error
	// RemoveUnused removes one image that no task uses. It returns false if it could remove none.
	RemoveUnused(ctx context.Context) (removed bool)
	// RemoveIdle removes one idle image, and reports whether it did. An image is idle if no task has used it for a
	// minute. The Amount says how much disk space should be freed. If only bytes are needed and all idle images
	// together would free at most a quarter of them, RemoveIdle removes nothing, because that would hardly help.
	RemoveIdle(ctx context.Context, lack Amount) (removed bool)
}

// cleaner calls the Cache's methods in the background, and remembers whether the Cache has anything left to remove.
type cleaner struct {
	cache   Cache // cache is nil if the node has no image cache.
	log     *slog.Logger
	results chan bool // results receives whether each cleanup step has succeeded.
	workers *sync.WaitGroup

	running      Step
	began        time.Time // began is when the running cleanup step began.
	lastProgress time.Time
	lastRemoval  time.Time

	// partial is true if failed downloads may have left layers behind. It starts as true, because the agent's previous
	// process may have left some.
	partial bool
	// dropAfter is the earliest time to retry deleting the layers that failed downloads have left behind. It is set
	// when such a deletion fails.
	dropAfter time.Time
	// searchedAt is the start time of the last call of RemoveUnused that removed nothing. If a container is removed
	// after this time, its image may have become unused without that call noticing.
	searchedAt time.Time
	// noUnusedAt is the end time of the last call of RemoveUnused that removed nothing. noIdleAt is the same for
	// RemoveIdle.
	noUnusedAt time.Time
	noIdleAt   time.Time
}

// state reports what the image cache may be able to free. containerRemovedAt is when a container was last removed.
// Removing a container can leave its image unused, so a search for unused images is then worth repeating at once.
func (c *cleaner) state(s Sample, containerRemovedAt time.Time) CacheState {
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
		Unused:       now.Sub(c.noUnusedAt) > unusedPause || containerRemovedAt.After(c.searchedAt),
		Idle:         now.Sub(c.noIdleAt) > idlePause,
		Running:      c.running,
		LastProgress: c.lastProgress,
		LastRemoval:  c.lastRemoval,
	}
}

// start runs a cleanup step in the background. The caller must receive the result from c.results and pass it to finish.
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
			ok = c.cache.RemoveIdle(ctx, s.lack(s.Size.times(preferredFreeShare)))
		}
		_ = wait.Send(ctx, c.results, ok) // Send fails only when the agent stops.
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
		_ = wait.Sleep(ctx, dropPause) // If ctx ends, the loop makes one more try and then returns.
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
		c.lastRemoval = time.Now()
		c.lastProgress = c.lastRemoval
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
