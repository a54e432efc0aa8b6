package images

import (
	"context"
	"sync"
)

// sharedCalls lets callers that need the same result at the same time share one call. The
// zero value is ready to use.
type sharedCalls[K comparable, V any] struct {
	mu    sync.Mutex
	calls map[K]*sharedCall[V]
}

// sharedCall is one call. It is cancelled when no caller waits for it any more.
type sharedCall[V any] struct {
	waiters int // guarded by sharedCalls.mu
	cancel  context.CancelFunc
	done    chan struct{}
	value   V // value and err are valid once done is closed
	err     error
}

// do returns the result of work, which runs now or already runs for another caller of the
// same key. When ctx ends, do returns its error. The work continues for the other
// callers; without any, its context ends and do waits for it.
func (f *sharedCalls[K, V]) do(ctx context.Context, key K, work func(context.Context) (V, error)) (V, error) {
	f.mu.Lock()
	if f.calls == nil {
		f.calls = map[K]*sharedCall[V]{}
	}
	fl, ok := f.calls[key]
	if !ok {
		shared, cancel := context.WithCancel(context.WithoutCancel(ctx))
		fl = &sharedCall[V]{cancel: cancel, done: make(chan struct{})}
		f.calls[key] = fl
		go func() {
			fl.value, fl.err = work(shared)
			f.mu.Lock()
			f.forget(key, fl)
			f.mu.Unlock()
			close(fl.done)
		}()
	}
	fl.waiters++
	f.mu.Unlock()

	var ended error
	select {
	case <-fl.done:
	case <-ctx.Done():
		ended = ctx.Err()
	}
	f.mu.Lock()
	fl.waiters--
	last := fl.waiters == 0
	if last {
		f.forget(key, fl)
	}
	f.mu.Unlock()
	if last {
		fl.cancel()
		<-fl.done
	}
	if ended != nil {
		var none V
		return none, ended
	}
	return fl.value, fl.err
}

// forget prevents further callers from joining fl. The caller holds mu.
func (f *sharedCalls[K, V]) forget(key K, fl *sharedCall[V]) {
	if f.calls[key] == fl {
		delete(f.calls, key)
	}
}
