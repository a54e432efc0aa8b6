package runner

import (
	"context"
	"sync"

	"ecs/internal/wait"
)

// pendingStarts counts the programs that are being started: they are in the journal, but
// may not run yet. If the process ended now, the next one could not tell whether they
// ever ran.
type pendingStarts struct {
	mu struct {
		sync.Mutex
		pending int
		closed  chan struct{} // nil before wait; closed once none is pending
	}
}

// enter is called before the journal records that a program may start, and leave when the
// start has succeeded or failed. After wait, enter blocks until ctx ends, and returns its cause.
func (b *pendingStarts) enter(ctx context.Context) error {
	b.mu.Lock()
	closed := b.mu.closed != nil
	if !closed {
		b.mu.pending++
	}
	b.mu.Unlock()
	if !closed {
		return nil
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

func (b *pendingStarts) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.pending--
	if b.mu.pending == 0 && b.mu.closed != nil {
		close(b.mu.closed)
	}
}

// wait prevents further starts, and returns when none is pending or ctx ends.
func (b *pendingStarts) wait(ctx context.Context) {
	b.mu.Lock()
	if b.mu.closed == nil {
		b.mu.closed = make(chan struct{})
		if b.mu.pending == 0 {
			close(b.mu.closed)
		}
	}
	closed := b.mu.closed
	b.mu.Unlock()
	_ = wait.Signal(ctx, closed)
}
