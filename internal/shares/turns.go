package shares

import (
	"context"
	"sync"
)

// Turns lets a limited number of callers use each named thing at a time, while the others wait in their order.
// It remembers only the names that are in use. Its methods may be called concurrently.
type Turns struct {
	most  int
	mu    sync.Mutex
	lines map[string]*line
}

type line struct {
	places  chan struct{}
	callers int // those that have a place or wait for one
}

// NewTurns returns Turns with that many places for each name.
func NewTurns(most int) *Turns { return &Turns{most: most, lines: make(map[string]*line)} }

// Await waits for a place, or returns the cause of ctx. leave frees the place, and may be called repeatedly.
func (t *Turns) Await(ctx context.Context, name string) (leave func(), err error) {
	places := t.count(name, 1)
	select {
	case places <- struct{}{}:
		return sync.OnceFunc(func() { <-places; t.count(name, -1) }), nil
	case <-ctx.Done():
		t.count(name, -1)
		return nil, context.Cause(ctx)
	}
}

func (t *Turns) count(name string, callers int) (places chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.lines[name]
	if l == nil {
		l = &line{places: make(chan struct{}, t.most)}
		t.lines[name] = l
	}
	if l.callers += callers; l.callers == 0 {
		delete(t.lines, name)
	}
	return l.places
}
