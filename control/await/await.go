// Package await waits for the channels with which Raft, gossip and the state announce changes.
package await

import (
	"context"
	"time"
)

// Signal waits until c is closed or receives a value. It returns the context's error if the
// context ends first.
func Signal[T any](ctx context.Context, c <-chan T) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Either waits until a or b is closed, but for at most d. A nil channel is ignored. It returns
// the context's error if the context ends first.
func Either(ctx context.Context, d time.Duration, a, b <-chan struct{}) error {
	select {
	case <-time.After(d):
	case <-a:
	case <-b:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}
