package objectstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/shares"
	"ecs/internal/wait"
)

const (
	// uploadBuffers limits the objects that a process fills or sends at the same time. Each takes
	// PartBytes of memory. One owner gets at most half of them.
	uploadBuffers = 16
	// usualPatience is how long a Writer waits for a store that makes no progress. For rememberFor
	// after such a wait in vain, writers wait only shortPatience, so that an outage delays few tasks.
	usualPatience = 10 * time.Second
	shortPatience = time.Second
	rememberFor   = 30 * time.Second
	// firstTry limits the first request for an object. Each further one gets twice the time, so that
	// a hanging connection is replaced soon, and a slow one succeeds in the end.
	firstTry, longestTry = 15 * time.Second, 4 * time.Minute
	// refusedAfter is how many requests for one object must fail before that counts as a refusal.
	refusedAfter = 6
)

// Uploader limits the memory of all uploads of a process, and remembers how they went. Its methods
// are safe for concurrent use.
type Uploader struct {
	// Refused, unless it is nil, is called when a store keeps refusing an object although ReadsAndDeletes is true. It
	// must be set before the first upload.
	Refused func()

	slots    *shares.Pool // one for each buffer in use
	creating atomic.Int64 // how many objects wait for the store
	buffers  bufferPool

	mu      sync.Mutex
	problem error     // why an upload was given up, if none has succeeded since
	gaveUp  time.Time // when a writer last waited for the usual time in vain
}

// NewUploader returns an Uploader.
func NewUploader() *Uploader {
	return &Uploader{slots: shares.NewPool(uploadBuffers)}
}

// Problem returns why the last upload was given up. It is nil if the store has accepted an object since.
func (u *Uploader) Problem() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.problem
}

func (u *Uploader) patience() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.problem != nil && time.Since(u.gaveUp) < rememberFor {
		return shortPatience
	}
	return usualPatience
}

// note records the end of an upload: nil after an object was stored, or the error after a wait in vain.
func (u *Uploader) note(problem error, waited time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.problem = problem
	if waited >= usualPatience {
		u.gaveUp = time.Now()
	}
}

// create stores an object. It tries until it succeeds or ctx ends, and passes each error to failed.
func (u *Uploader) create(ctx context.Context, store Store, name string, data []byte, failed func(error)) error {
	u.creating.Add(1)
	defer u.creating.Add(-1)
	pauses := wait.Backoff{First: 50 * time.Millisecond, Longest: 2 * time.Second}
	limit := firstTry
	for tries := 1; ; tries++ {
		try, cancel := context.WithTimeout(ctx, limit)
		err := store.Create(try, name, data)
		if try.Err() != nil {
			limit = min(2*limit, longestTry)
		} else if err != nil && tries == refusedAfter {
			u.checkRefusal(try, store, name, err)
		}
		cancel()
		if err == nil || errors.Is(err, ErrExists) { // an earlier try has succeeded, and its answer was lost
			u.note(nil, 0)
			return nil
		}
		if ctx.Err() == nil {
			failed(err)
		}
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
	}
}

// checkRefusal calls Refused if the error of a write is not due to a store that is down.
func (u *Uploader) checkRefusal(ctx context.Context, store Store, name string, err error) {
	if u.Refused != nil && !errors.Is(err, ErrExists) && ReadsAndDeletes(ctx, store, name) {
		u.Refused()
	}
}
