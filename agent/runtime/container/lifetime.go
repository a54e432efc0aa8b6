package container

import (
	"context"
	"sync"
)

// Lifetime is a context together with the goroutines that end with it.
type Lifetime struct {
	context.Context
	cancel     context.CancelCauseFunc
	parent     *Lifetime
	goroutines sync.WaitGroup
}

// NewLifetime returns a Lifetime that lasts until its End is called or its parent ends. The
// parent may be nil.
func NewLifetime(parent *Lifetime) *Lifetime {
	outer := context.Background()
	if parent != nil {
		outer = parent.Context
	}
	ctx, cancel := context.WithCancelCause(outer)
	return &Lifetime{Context: ctx, cancel: cancel, parent: parent}
}

// Go runs a goroutine that End waits for, and the parent's End too.
func (l *Lifetime) Go(do func()) {
	if l.parent == nil {
		l.goroutines.Go(do)
		return
	}
	l.goroutines.Add(1)
	l.parent.Go(func() {
		defer l.goroutines.Done()
		do()
	})
}

// End cancels the context and waits for the goroutines.
func (l *Lifetime) End(cause error) {
	l.cancel(cause)
	l.goroutines.Wait()
}
