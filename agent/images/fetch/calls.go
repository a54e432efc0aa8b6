package fetch

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/outage"
)

// lookEvery is how often a caller that waits for a call reports the progress and looks for an outage.
const lookEvery = 250 * time.Millisecond

// Calls lets callers that need the same result at the same time share one call. A call runs in the background. When its
// callers have left, it continues until the latest of their deadlines, so that the next caller need not start over. The
// zero value is ready to use, and is safe for concurrent use.
type Calls[K comparable, V any] struct {
	mu     sync.Mutex
	calls  map[K]*call[V]
	closed bool
}

// Job holds the state of one call that the work function shares with the callers that wait for it.
type Job struct {
	cancel  context.CancelFunc
	monitor outage.Monitor
	// waiters is the number of callers that wait for the result.
	waiters atomic.Int32
	// meter, if it is set, returns the arguments of Waiter.Progress.
	meter atomic.Pointer[func() (done, total int64)]
	// abandoned, if it is set, is called when the last caller has left.
	abandoned atomic.Pointer[func()]
}

type call[V any] struct {
	Job
	ctx  context.Context
	done chan struct{}
	// value and err are valid once done is closed.
	value V
	err   error

	// until is the latest deadline of a caller. expiry cancels the call at that time, and runs only while the call has
	// no callers. Both are guarded by Calls.mu.
	until  time.Time
	expiry *time.Timer
}

// Waiter says how a caller waits for a call.
type Waiter struct {
	// Progress is optional. It is called as described for images.Request.Progress.
	Progress func(done, total int64)
	Patience Patience
	// BlamesSource applies if the caller's deadline passes while the source is failing or silent. Do then returns the
	// source's error instead of the timeout.
	BlamesSource bool
}

// Patience says how long a caller keeps waiting while the image's source is failing or silent. See
// outage.Monitor.Check.
type Patience int

const (
	// Brief is for a task that should soon try another node.
	Brief Patience = iota
	// Long is for a task that has tried other nodes before. It tolerates a longer silence.
	Long
	// Unlimited is for a caller that occupies no capacity on the node, such as a prewarm request. Such a caller waits
	// for the call's result even during an outage.
	Unlimited
)

// Do returns the result of work, which runs now or already runs for another caller with the same key. Do returns early
// with the error of ctx, or with that of an outage which exceeds the Waiter's patience.
func (c *Calls[K, V]) Do(ctx context.Context, key K, w Waiter, work func(context.Context, *Job) (V, error)) (V, error) {
	var none V
	for {
		if err := ctx.Err(); err != nil {
			return none, err
		}
		shared := c.join(ctx, key, work)
		err := shared.await(ctx, w)
		c.leave(shared)
		if err != nil {
			return none, err
		}
		// This caller may have joined a call that was just being cancelled. It then starts a new one.
		if shared.err == nil || shared.ctx.Err() == nil {
			return shared.value, shared.err
		}
	}
}

// await returns nil when the call has ended, or else the reason why the caller should leave.
func (c *call[V]) await(ctx context.Context, w Waiter) error {
	var patientSince time.Time
	if w.Patience == Long {
		patientSince = time.Now()
	}
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		select {
		case <-c.done:
			return nil
		case <-ctx.Done():
			if w.BlamesSource && ctx.Err() == context.DeadlineExceeded {
				return cmp.Or(c.monitor.Suspect(), ctx.Err())
			}
			return ctx.Err()
		case <-tick.C:
		}
		if err := c.monitor.Check(patientSince); err != nil && w.Patience != Unlimited {
			return err
		}
		var done, total int64
		if read := c.meter.Load(); read != nil {
			done, total = (*read)()
		}
		if w.Progress != nil {
			w.Progress(done, total)
		}
	}
}

// join returns the call for a key, and starts it if there is none.
func (c *Calls[K, V]) join(ctx context.Context, key K, work func(context.Context, *Job) (V, error)) *call[V] {
	c.mu.Lock()
	defer c.mu.Unlock()
	shared := c.calls[key]
	isNew := shared == nil
	if isNew {
		shared = &call[V]{done: make(chan struct{})}
		shared.ctx, shared.cancel = context.WithCancel(context.Background())
	}
	shared.waiters.Add(1)
	shared.stopExpiry()
	if deadline, _ := ctx.Deadline(); deadline.After(shared.until) {
		shared.until = deadline
	}
	if isNew {
		if c.calls == nil {
			c.calls = make(map[K]*call[V])
		}
		c.calls[key] = shared
		go c.run(key, shared, work) // The last caller or Close waits for this goroutine.
	}
	return shared
}

func (c *Calls[K, V]) run(key K, shared *call[V], work func(context.Context, *Job) (V, error)) {
	defer close(shared.done)
	// Do repeats a call whose shared.ctx was cancelled. So a normal end must cancel only this child context.
	ctx, cancel := context.WithCancel(outage.With(shared.ctx, &shared.monitor))
	defer cancel()
	shared.value, shared.err = work(ctx, &shared.Job)
	c.mu.Lock()
	defer c.mu.Unlock()
	shared.stopExpiry()
	shared.until = time.Time{}
	delete(c.calls, key)
}

// leave removes a caller from a call. After Close, the last caller also waits for the call's end.
func (c *Calls[K, V]) leave(shared *call[V]) {
	c.mu.Lock()
	last := shared.waiters.Add(-1) == 0
	closed := c.closed
	select {
	case <-shared.done:
		last = false
	default:
	}
	if last {
		left := time.Until(shared.until)
		if closed {
			left = 0
		}
		shared.expiry = time.AfterFunc(left, func() { c.cancelIfAbandoned(shared) })
	}
	c.mu.Unlock()

	if notify := shared.abandoned.Load(); last && notify != nil {
		(*notify)()
	}
	if last && closed {
		<-shared.done
	}
}

func (c *Calls[K, V]) cancelIfAbandoned(shared *call[V]) (cancelled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cancelled = shared.waiters.Load() == 0
	if cancelled {
		shared.cancel()
	}
	return cancelled
}

// Close cancels the calls that have no callers, and waits for them. From then on, a call ends with its last caller.
func (c *Calls[K, V]) Close() {
	c.mu.Lock()
	c.closed = true
	running := slices.Collect(maps.Values(c.calls))
	c.mu.Unlock()
	running = slices.DeleteFunc(running, func(shared *call[V]) bool { return !c.cancelIfAbandoned(shared) })
	for _, shared := range running {
		<-shared.done
	}
}

func (c *call[V]) stopExpiry() {
	if c.expiry != nil {
		c.expiry.Stop()
	}
}
