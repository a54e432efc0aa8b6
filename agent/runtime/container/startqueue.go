package container

import (
	"context"
	"slices"
	"sync"
)

// StartQueue limits how many containers start at once. Starts proceed in the order of their
// arrival, but those with low priority only if no other waits.
type StartQueue struct {
	mu     sync.Mutex
	free   int
	queues [2][]chan struct{} // a start may proceed when its channel is closed; [1] has low priority
}

// NewStartQueue returns a queue that lets n containers start at once.
func NewStartQueue(n int) *StartQueue { return &StartQueue{free: n} }

// Launch waits for its turn and then calls Backend.Launch.
func (t *StartQueue) Launch(ctx context.Context, b Backend, lowPriority bool) (mayRun bool, err error) {
	if err := t.acquire(ctx, lowPriority); err != nil {
		return false, err
	}
	defer t.release()
	return b.Launch(ctx)
}

// acquire waits until a start may proceed; release must follow. The error is ctx's cause.
func (t *StartQueue) acquire(ctx context.Context, lowPriority bool) error {
	queue := &t.queues[0]
	if lowPriority {
		queue = &t.queues[1]
	}
	t.mu.Lock()
	if t.free > 0 { // then no other start waits
		t.free--
		t.mu.Unlock()
		return nil
	}
	mine := make(chan struct{})
	*queue = append(*queue, mine)
	t.mu.Unlock()
	select {
	case <-mine:
		return nil
	case <-ctx.Done():
	}
	t.mu.Lock()
	i := slices.Index(*queue, mine)
	if i >= 0 {
		*queue = slices.Delete(*queue, i, i+1)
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
	for i := range t.queues {
		if q := t.queues[i]; len(q) > 0 {
			close(q[0])
			t.queues[i] = slices.Delete(q, 0, 1)
			return
		}
	}
	t.free++
}
