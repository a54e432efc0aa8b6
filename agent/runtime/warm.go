package runtime

import (
	"context"
	"errors"
	"time"

	"ecs/internal/task"
)

// WarmSpec is the input of StartWarm.
type WarmSpec struct {
	// Shape holds the settings that can't change once the container exists. Its image is
	// an Image's ID.
	Shape task.Shape
	// Deadline returns the end of the lease of the warm container, as StartRequest.Deadline
	// does.
	Deadline func() time.Duration
}

// WarmContainer is a warm container: started, but without an attempt. No program has run
// in it yet. It ends by itself when its lease is over, without the agent's help.
type WarmContainer interface {
	// Bind assigns the container to an attempt. That works once: after a failed Bind,
	// too, the container is never used for another attempt. Start, Kill and Remove then
	// work as after Create, except that Start returns ErrWarmGone if the container ended
	// before its program was started. The start request's spec must have the Shape.
	//
	// A *Failure, as from Create, means that the start request is wrong; the container can still
	// be used. After any other error the caller removes it. That error is ErrWarmGone if
	// the container has ended or was bound before.
	Bind(ctx context.Context, o StartRequest) (Container, error)
	// Gone is closed when the container can't be bound any more: it has ended, was bound
	// or was removed.
	Gone() <-chan struct{}
	// Renew moves the end of the lease, as Container.Renew does.
	Renew(end time.Duration)
	// Remove removes the container, as Container.Remove does. It does nothing once the
	// container is bound.
	Remove(ctx context.Context) error
}

// ErrWarmGone means that the warm container can't be used any more. The attempt's program
// did not run in it.
var ErrWarmGone = errors.New("the warm container can't be used any more")
