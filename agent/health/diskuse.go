package health

import (
	"cmp"
	"context"
	"time"

	"ecs/internal/task"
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
	if !t.counting && t.over.IsZero() && time.Now().After(t.next) && time.Since(t.counted) > diskSoon {
		w.count(ctx, t, func() {})
	}
	q.used, q.total = t.bytes, cmp.Or(t.DiskLimit, t.bytes+w.free)
}
