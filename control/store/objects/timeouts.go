package objects

import (
	"context"
	"iter"
	"time"

	"ecs/internal/objectstore"
)

// limited is a store whose lists and deletions fail instead of hanging.
type limited struct{ objectstore.Store }

// Delete implements objectstore.Store.
func (s limited) Delete(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()
	return s.Store.Delete(ctx, name)
}

// List implements objectstore.Store. The time that the caller takes for an entry does not count.
func (s limited) List(ctx context.Context, dir string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		silent := time.AfterFunc(requestWithin, cancel)
		defer silent.Stop()
		for name, err := range s.Store.List(ctx, dir) {
			silent.Stop()
			if !yield(name, err) {
				return
			}
			silent.Reset(requestWithin)
		}
	}
}
