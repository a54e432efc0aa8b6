package images

import (
	"context"
	"sync"
	"time"

	"ecs/internal/wait"
)

// sharedCalls lets callers that need the same result at the same time share one call. The
// zero value is ready to use.
type sharedCalls[K comparable, V any] struct {
	mu     sync.Mutex
	calls  map[K]*sharedCall[V]
	closed bool
}

// sharedCall is one call.
type sharedCall[V any] struct {
	cancel context.CancelFunc
	done   chan struct{}
	value  V // value and err are valid once done is closed
	err    error

	// These are guarded by sharedCalls.mu.
	waiters   int
	cancelled bool
	persists  bool        // the work has called persist
	until     time.Time   // the latest deadline of a caller
	expiry    *time.Timer // runs while the call has no waiters
}

// sharedWork is what a call does. Once it has called persist, it goes on without callers until the last of their deadlines.
type sharedWork[V any] func(ctx context.Context, persist func()) (V, error)

// do returns the result of work, which runs now or already runs for another caller of the same key. When ctx ends, do
// returns its error. If that leaves no caller, and the work does not persist, its context ends and do waits for it.
func (f *sharedCalls[K, V]) do(ctx context.Context, key K, work sharedWork[V]) (none V, _ error) {
	for {
		call, joined := f.join(ctx, key, work)
		ended := wait.Signal(ctx, call.done)
		if joined && f.leave(call) {
			<-call.done
		}
		if ended != nil {
			return none, ended
		}
		if joined {
			return call.value, call.err
		}
	}
}

// join returns the call for a key, and starts it if there is none. A call that is being cancelled is not joined.
func (f *sharedCalls[K, V]) join(ctx context.Context, key K, work sharedWork[V]) (call *sharedCall[V], joined bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if call = f.calls[key]; call == nil {
		call = f.startLocked(ctx, key, work)
	}
	if call.cancelled {
		return call, false
	}
	call.waiters++
	call.stopExpiry()
	if deadline, _ := ctx.Deadline(); deadline.After(call.until) {
		call.until = deadline
	}
	return call, true
}

func (f *sharedCalls[K, V]) startLocked(ctx context.Context, key K, work sharedWork[V]) *sharedCall[V] {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	call := &sharedCall[V]{cancel: cancel, done: make(chan struct{})}
	if f.calls == nil {
		f.calls = map[K]*sharedCall[V]{}
	}
	f.calls[key] = call
	go func() { // the last caller or close waits for it
		defer close(call.done)
		defer cancel()
		call.value, call.err = work(ctx, func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			call.persists = true
		})
		f.mu.Lock()
		defer f.mu.Unlock()
		call.persists = false
		call.stopExpiry()
		delete(f.calls, key)
	}()
	return call
}

// leave removes a caller, which may cancel the call. It reports whether the caller must wait until the cancelled call has ended.
func (f *sharedCalls[K, V]) leave(call *sharedCall[V]) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	call.waiters--
	if left := time.Until(call.until); call.waiters == 0 && call.persists && left > 0 && !f.closed {
		call.expiry = time.AfterFunc(left, func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			call.cancelIfAbandoned()
		})
		return false
	}
	return call.cancelIfAbandoned() && (!call.persists || f.closed) // a download may need long to clean up, and close waits for that
}

// close ends the calls that have no callers, and waits for them. From then on no work persists.
func (f *sharedCalls[K, V]) close() {
	var ending []chan struct{}
	f.mu.Lock()
	f.closed = true
	for _, call := range f.calls {
		if call.cancelIfAbandoned() {
			ending = append(ending, call.done)
		}
	}
	f.mu.Unlock()
	for _, done := range ending {
		<-done
	}
}

func (c *sharedCall[V]) cancelIfAbandoned() bool {
	if c.waiters == 0 {
		c.cancelled = true
		c.cancel()
	}
	return c.cancelled
}

func (c *sharedCall[V]) stopExpiry() {
	if c.expiry != nil {
		c.expiry.Stop()
	}
}
