package docker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// featureProbe tests whether an optional feature (gVisor or direct starts) works, by starting a container with
// it. On a slow or busy machine that can take longer than Probe's timeout, so the trial runs in the background.
// The zero value is ready to use.
type featureProbe struct {
	last atomic.Pointer[probeResult] // nil: there is no result yet

	mu   sync.Mutex
	done chan struct{} // closed at the end of the running trial; nil: none runs
}

type probeResult struct {
	err   error
	final bool // no further trial is needed
}

// needed reports whether another trial has to run.
func (t *featureProbe) needed() bool {
	last := t.last.Load()
	return last == nil || !last.final
}

// runProbe calls try unless a trial is running already, and waits for the end of that trial or of ctx. try
// returns nil if it was interrupted before it had a result.
func (r *Runtime) runProbe(ctx context.Context, t *featureProbe, try func(context.Context) *probeResult) {
	t.mu.Lock()
	if t.done == nil && r.life.Err() == nil {
		t.done = make(chan struct{})
		r.tasks.Go(func() {
			t.last.Store(try(r.life))
			t.mu.Lock()
			defer t.mu.Unlock()
			close(t.done)
			t.done = nil
		})
	}
	done := t.done
	t.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	case <-r.life.Done():
	}
}

// partOf returns a context that ends after a quarter of the time that ctx has left. A probe waits that long for
// trials, and needs the rest for its other checks.
func partOf(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(deadline)/4)
	}
	return context.WithCancel(ctx)
}
