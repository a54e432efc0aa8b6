package wait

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

// Send waits until c has accepted a value. It returns the context's error if the context ends first.
func Send[T any](ctx context.Context, c chan<- T, value T) error {
	select {
	case c <- value:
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

// Notify wakes the receiver of a channel with a buffer of one, unless a signal is pending already.
func Notify(slot chan<- struct{}) {
	select {
	case slot <- struct{}{}:
	default:
	}
}

// IsClosed reports whether a channel on which nothing is ever sent has been closed.
func IsClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// Forward sends the results of recv to a channel, so that its caller can wait for other events too. It
// returns after it has sent the first error to failed, which needs a buffer, or once ctx has ended.
//
// A gRPC handler must not wait for it: Recv returns only when the stream's context ends, and gRPC
// cancels that when the handler returns.
func Forward[M any](ctx context.Context, recv func() (M, error), to chan<- M, failed chan<- error) {
	for {
		m, err := recv()
		if err != nil {
			failed <- err
			return
		}
		if Send(ctx, to, m) != nil {
			return
		}
	}
}
