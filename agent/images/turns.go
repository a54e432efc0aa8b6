package images

import (
	"context"
	"sync"
)

// manyOwners is how many owners can run their maximum number of pulls at the same time.
const manyOwners = 4

// turns limits how many pulls run at once, in total and for each owner. The limit for each owner
// keeps one owner's slow registry from delaying the others.
type turns struct {
	each int
	all  chan struct{}

	mu     sync.Mutex
	owners map[string]*ownerTurns
}

type ownerTurns struct {
	slots chan struct{}
	users int // calls of take that have not ended, under turns.mu
}

func newTurns(each int) *turns {
	return &turns{each: each, all: make(chan struct{}, each*manyOwners), owners: make(map[string]*ownerTurns)}
}

// take waits for the owner's turn. Call end after the pull.
func (t *turns) take(ctx context.Context, owner string) (end func(), err error) {
	t.mu.Lock()
	o := t.owners[owner]
	if o == nil {
		o = &ownerTurns{slots: make(chan struct{}, t.each)}
		t.owners[owner] = o
	}
	o.users++
	t.mu.Unlock()
	leave := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if o.users--; o.users == 0 {
			delete(t.owners, owner)
		}
	}
	select {
	case o.slots <- struct{}{}:
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
	select {
	case t.all <- struct{}{}:
		return func() { <-t.all; <-o.slots; leave() }, nil
	case <-ctx.Done():
		<-o.slots
		leave()
		return nil, ctx.Err()
	}
}
