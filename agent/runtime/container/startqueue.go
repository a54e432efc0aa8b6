package container

import (
	"context"
	"slices"
	"sync"
)

// StartQueue limits how many containers start at once. Starts proceed in the order of their
// arrival.
type StartQueue struct {
	mu    sync.Mutex
	free  int
	queue []chan struct{} // a start may proceed when its channel is closed
}

// NewStartQueue returns a queue that lets n containers start at once.
func NewStartQueue(n int) *StartQueue { return &StartQueue{free: n} }

// Launch waits for its turn and then calls Backend.Launch.
func (t *StartQueue) Launch(ctx context.Context, b Backend) (mayRun bool, err error) {
	if err := t.acquire(ctx); err != nil {
		return false, err
	}
	defer t.release()
	return b.Launch(ctx)
}

// acquire waits until a start may proceed; release must follow. The error is ctx's cause.
func (t *StartQueue) acquire(ctx context.Context) error {
	t.mu.Lock()
	if t.free > 0 { // then no other start waits
		t.free--
		t.mu.Unlock()
		return nil
	}
	mine := make(chan struct{})
	t.queue = append(t.queue, mine)
	t.mu.Unlock()
	select {
	case <-mine:
		return nil
	case <-ctx.Done():
	}
	t.mu.Lock()
	i := slices.Index(t.queue, mine)
	if i >= 0 {
		t.queue = slices.Delete(t.queue, i, i+1)
	}
	t.mu.Unlock()
	if i < 0 {
		t.release() // it was served at the same moment
	}
	return context.Cause(ctx)
}

// release ends a start and lets the next one proceed.
func (t *StartQueue) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.queue) == 0 {
		t.free++
		return
	}
	close(t.queue[0])
	t.queue = slices.Delete(t.queue, 0, 1)
}
