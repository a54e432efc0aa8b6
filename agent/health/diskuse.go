package health

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// ask calls do on the goroutine of WatchDisk, unless ctx ends before.
func (h *Monitor) ask(ctx context.Context, do func(context.Context, *diskWatch)) {
	done := make(chan struct{})
	select {
	case h.questions <- func(ctx context.Context, w *diskWatch) { defer close(done); do(ctx, w) }:
		<-done
	case <-ctx.Done():
	}
}

// DiskUse returns the size of a program's files at their last count, and the size that its limit or else the disk allows. It
// has them counted again in the background, as often as the pauses between counts permit. Both are 0 if they are unknown.
func (h *Monitor) DiskUse(ctx context.Context, id task.AttemptID) (used runtime.Written, total int64) {
	h.ask(ctx, func(ctx context.Context, w *diskWatch) { used, total = w.useOf(ctx, id) })
	return used, total
}

func (w *diskWatch) useOf(ctx context.Context, id task.AttemptID) (used runtime.Written, total int64) {
	if t := w.writers[id]; t == nil || t.Container == nil { // it may have started since the last look
		_ = w.update() // fails only when nothing runs any more
	}
	t := w.writers[id]
	if t == nil || t.Container == nil {
		return used, 0
	}
	used = *cmp.Or(t.shown.last.Load(), &runtime.Written{Bytes: t.bytes, Inodes: t.inodes})
	if container := t.Container; t.over.IsZero() && t.shown.busy.CompareAndSwap(false, true) {
		w.running.Go(func() { t.shown.refresh(ctx, container, &w.showing) })
	}
	return used, cmp.Or(t.DiskLimit, used.Bytes+w.free.Bytes)
}

// shownCountWithin limits a count for DiskUse. One that takes longer gives a size that is too low.
const shownCountWithin = 5 * time.Second

// shownSize is the size that DiskUse reports. Its counts share no pause and no slot with those that protect the disk,
// because a task's owner could otherwise delay those.
type shownSize struct {
	last atomic.Pointer[runtime.Written]
	busy atomic.Bool // during a count and the pause after it
}

func (s *shownSize) refresh(ctx context.Context, container runtime.Container, oneAtATime *sync.Mutex) {
	defer s.busy.Store(false)
	oneAtATime.Lock()
	limited, cancel := context.WithTimeout(ctx, shownCountWithin)
	began := time.Now()
	n, _ := container.Written(limited) // a part of the size is better than none
	cancel()
	oneAtATime.Unlock()
	s.last.Store(&n)
	_ = wait.Sleep(ctx, countShare*time.Since(began)) // fails only when the agent stops
}
