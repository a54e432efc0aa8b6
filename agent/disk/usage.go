package disk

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

// reportCountLimit limits a count for DiskUse. A count that takes longer gives a size that is too low.
const reportCountLimit = 5 * time.Second

// DiskUse returns the size of an attempt's files at their last count, and the size in bytes that its limit or else the
// disk allows. Both are 0 if they are unknown. It also has the files counted again in the background.
func (m *Manager) DiskUse(ctx context.Context, id task.AttemptID) (used runtime.Written, total int64) {
	// The results stay 0 if this call fails.
	_ = m.do(ctx, func(l *loop) {
		t := l.find(id)
		if t == nil || t.Container == nil {
			return
		}
		used = *cmp.Or(t.reported.last.Load(), new(runtime.Written(t.written)))
		total = cmp.Or(t.Limit, used.Bytes+l.counter.free.Bytes)
		if t.isRunning() && t.reported.busy.CompareAndSwap(false, true) {
			container := t.Container
			l.workers.Go(func() { t.reported.refresh(l.ctx, container, &l.reporting) })
		}
	})
	return used, total
}

// reportedSize is the size that DiskUse reports. Its counts are separate from those of the counter, because a task's
// owner could otherwise delay the counts that protect the disk by asking for metrics.
type reportedSize struct {
	last atomic.Pointer[runtime.Written]
	busy atomic.Bool // true during a count and the pause after it
}

func (s *reportedSize) refresh(ctx context.Context, container runtime.Container, oneAtATime *sync.Mutex) {
	defer s.busy.Store(false)
	oneAtATime.Lock()
	limited, cancel := context.WithTimeout(ctx, reportCountLimit)
	began := time.Now()
	written, _ := container.Written(limited) // A part of the size is better than none.
	cancel()
	oneAtATime.Unlock()
	s.last.Store(&written)
	_ = wait.Sleep(ctx, pauseFactor*time.Since(began)) // It fails only when the agent stops.
}
