// Package lock lets tests in different processes of one network namespace take turns. A lock is an abstract
// socket: it needs no file, and the kernel releases it when its holder dies.
package lock

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"
)

const pause = 20 * time.Millisecond

// ErrHeld means that somebody else has the lock.
var ErrHeld = errors.New("another test has the lock")

// Try takes the lock of that name, or returns ErrHeld at once.
func Try(name string) (unlock func(), err error) {
	held, err := net.ListenUnix("unix", &net.UnixAddr{Name: "@ecs-test-" + name, Net: "unix"})
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, ErrHeld
	}
	if err != nil {
		return nil, fmt.Errorf("take the lock %q: %w", name, err)
	}
	return func() { held.Close() }, nil
}

// Take waits until it gets the lock of that name, or until ctx ends.
func Take(ctx context.Context, name string) (unlock func(), err error) {
	for {
		if unlock, err := Try(name); !errors.Is(err, ErrHeld) {
			return unlock, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for the lock %q: %w", name, ctx.Err())
		}
	}
}
