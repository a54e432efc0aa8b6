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

// diskQuestion asks WatchDisk about the files of a program.
type diskQuestion struct {
	id          task.AttemptID
	used, total int64
	answered    chan struct{}
}

// DiskUse returns the size of a program's files at their last count, and the size that its limit or else the disk allows. It
// has them counted again in the background, as often as the pauses between counts permit. Both are 0 if they are unknown.
func (h *Monitor) DiskUse(ctx context.Context, id task.AttemptID) (used, total int64) {
	q := &diskQuestion{id: id, answered: make(chan struct{})}
	select {
	case h.questions <- q:
		<-q.answered
	case <-ctx.Done():
	}
	return q.used, q.total
}

func (w *diskWatch) answer(ctx context.Context, q *diskQuestion) {
	defer close(q.answered)
	if t := w.writers[q.id]; t == nil || t.Container == nil { // it may have started since the last look
		_ = w.update() // fails only when nothing runs any more
	}
	t := w.writers[q.id]
	if t == nil || t.Container == nil {
		return
	}
	q.used = t.shown.bytes.Load()
	q.total = cmp.Or(t.DiskLimit, q.used+w.free)
	if container := t.Container; t.over.IsZero() && t.shown.busy.CompareAndSwap(false, true) {
		w.running.Go(func() { t.shown.refresh(ctx, container, &w.showing) })
	}
}

// shownCountWithin limits a count for DiskUse. One that takes longer gives a size that is too low.
const shownCountWithin = 5 * time.Second

// shownSize is the size that DiskUse reports. Its counts share no pause and no slot with those that protect the disk,
// because a task's owner could otherwise delay those.
type shownSize struct {
	bytes atomic.Int64
	busy  atomic.Bool // during a count and the pause after it
}

func (s *shownSize) refresh(ctx context.Context, container runtime.Container, oneAtATime *sync.Mutex) {
	defer s.busy.Store(false)
	oneAtATime.Lock()
	limited, cancel := context.WithTimeout(ctx, shownCountWithin)
	began := time.Now()
	n, _ := container.Written(limited) // a part of the size is better than none
	cancel()
	oneAtATime.Unlock()
	s.bytes.Store(n)
	_ = wait.Sleep(ctx, countShare*time.Since(began)) // fails only when the agent stops
}
