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

// reportScanLimit is the timeout for the background scan with which DiskUse measures an attempt's files. After a
// timeout, DiskUse reports only the size that was counted until then.
const reportScanLimit = 5 * time.Second

// DiskUse returns the size of an attempt's files at their last scan, and the total bytes that the files may occupy. The
// total is the attempt's disk limit. Without a limit, it is the used bytes plus the disk's free bytes. Both results are
// 0 if they are unknown. DiskUse also starts a new scan in the background.
func (m *Manager) DiskUse(ctx context.Context, id task.AttemptID) (used runtime.Written, total int64) {
	// The results stay 0 if this call fails.
	_ = m.do(ctx, func(l *loop) {
		t := l.find(id)
		if t == nil || t.Container == nil {
			return
		}
		used = *cmp.Or(t.reported.last.Load(), new(runtime.Written(t.written)))
		total = cmp.Or(t.Limit, used.Bytes+l.scanner.disk.Free.Bytes)
		if t.isRunning() && t.reported.busy.CompareAndSwap(false, true) {
			container := t.Container
			l.workers.Go(func() { t.reported.refresh(l.ctx, container, &l.reporting) })
		}
	})
	return used, total
}

// reportedSize holds the size of a task's files for the task's metrics, as returned by DiskUse.
//
// DiskUse measures this size with its own scans, separate from the scans that enforce disk limits and choose tasks to
// evict. Each scan is followed by a pause in which no new scan starts. If the scans were shared, a task's owner could
// cause such pauses by repeatedly asking for metrics, and so delay the enforcement.
type reportedSize struct {
	last atomic.Pointer[runtime.Written]
	busy atomic.Bool // busy is true during a scan and for a pause after it. No new scan starts meanwhile.
}

func (s *reportedSize) refresh(ctx context.Context, container runtime.Container, oneAtATime *sync.Mutex) {
	defer s.busy.Store(false)
	oneAtATime.Lock()
	limited, cancel := context.WithTimeout(ctx, reportScanLimit)
	began := time.Now()
	written, _ := container.Written(limited) // The error is ignored, because a partial size is better than none.
	cancel()
	oneAtATime.Unlock()
	s.last.Store(&written)
	_ = wait.Sleep(ctx, pauseFactor*time.Since(began)) // Sleep fails only when the agent stops.
}
