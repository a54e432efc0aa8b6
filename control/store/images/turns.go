package images

import (
	"context"
	"sync"

	"ecs/internal/wait"
)

// turns is a lock for each key. The zero value is ready for use.
type turns struct{ taken sync.Map }

// take waits until nobody else has the key, or returns the error of ctx.
func (t *turns) take(ctx context.Context, key string) (release func(), err error) {
	for own := make(chan struct{}); err == nil; {
		other, busy := t.taken.LoadOrStore(key, own)
		if !busy {
			return func() { t.taken.Delete(key); close(own) }, nil
		}
		err = wait.Signal(ctx, other.(chan struct{}))
	}
	return nil, err
}
