// Package wait pauses between the attempts of an operation and waits for signals on channels.
// Every wait stops when its context ends.
package wait

import (
	"context"
	"math/rand/v2"
	"time"
)

// Sleep waits for d. It returns the context's error if the context ends first, or has
// ended already.
func Sleep(ctx context.Context, d time.Duration) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Backoff produces pauses that double from First up to Longest. It is not safe for
// concurrent use.
type Backoff struct {
	First, Longest time.Duration
	// Jitter shortens each pause by a random amount of up to a half, so that callers
	// which failed together do not try again together.
	Jitter bool

	last time.Duration
}

// Next returns the next pause, for a caller that waits for other events too.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.First), b.Longest)
	if b.Jitter {
		return b.last - rand.N(b.last/2+1)
	}
	return b.last
}

// Wait sleeps for the next pause. It returns the context's error if the context ends first.
func (b *Backoff) Wait(ctx context.Context) error { return Sleep(ctx, b.Next()) }

// Reset makes First the next pause again. Call it after an attempt has succeeded.
func (b *Backoff) Reset() { b.last = 0 }
