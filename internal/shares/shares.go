// Package shares divides something scarce, such as memory or places in a queue, among owners.
//
// A Pool has one rule: an owner may hold at most as much as it leaves free. An owner that is alone gets half
// of a pool, a second one half of the rest, and so on. As the pool fills, the owner that holds the most
// is refused first, and owners that keep taking and releasing end up with equal parts. The rule needs no
// list of owners, and never takes back what it has given. Turns instead gives each name a fixed number of places.
package shares

import (
	"context"
	"fmt"
	"slices"
	"sync"
)

// Allows reports whether an owner may take n more of a pool of the given size. used is what all owners
// hold together, including held, which is what this owner holds. Taking nothing is always allowed.
//
// The replicated state relies on the result, so a change of the rule needs a new log version.
func Allows(size, used, held, n int64) bool { return n <= Room(size, used, held) }

// Room returns the largest n that Allows accepts.
func Room(size, used, held int64) int64 { return max(size-used-held, 0) / 2 }

// Pool counts what each owner holds, and applies the rule. Its methods are safe for concurrent use.
type Pool struct {
	size int64

	mu      sync.Mutex
	used    int64
	held    map[string]int64 // has no entry for an owner that holds nothing
	waiting []*waiter        // oldest first
}

type waiter struct {
	owner string
	n     int64
	taken chan struct{}
}

// NewPool returns an unused pool. One owner can hold half of size.
func NewPool(size int64) *Pool { return &Pool{size: size, held: make(map[string]int64)} }

// Most returns how much an owner can hold if it is alone.
func (p *Pool) Most() int64 { return Room(p.size, 0, 0) }

// Take gives the owner n more. It returns false, and gives nothing, if the rule does not allow that.
func (p *Pool) Take(owner string, n int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.take(owner, n)
}

// Await is like Take, but waits until the rule allows it. An owner that waits does not hold up others.
// After an error, which is that of ctx unless n exceeds Most, the owner has got nothing.
func (p *Pool) Await(ctx context.Context, owner string, n int64) error {
	if n > p.Most() {
		return fmt.Errorf("%d is more than the %d that one owner can hold", n, p.Most())
	}
	p.mu.Lock()
	if p.take(owner, n) {
		p.mu.Unlock()
		return nil
	}
	w := &waiter{owner: owner, n: n, taken: make(chan struct{})}
	p.waiting = append(p.waiting, w)
	p.mu.Unlock()
	select {
	case <-w.taken:
		return nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.waiting, w)
	if i < 0 {
		return nil // it was served just as ctx ended
	}
	p.waiting = slices.Delete(p.waiting, i, i+1)
	return ctx.Err()
}

// Release returns n of what the owner holds.
func (p *Pool) Release(owner string, n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.add(owner, -n)
	still := p.waiting[:0]
	for _, w := range p.waiting {
		if p.take(w.owner, w.n) {
			close(w.taken)
		} else {
			still = append(still, w)
		}
	}
	clear(p.waiting[len(still):])
	p.waiting = still
}

// Used returns how much all owners hold together.
func (p *Pool) Used() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// Held returns how much the owner holds.
func (p *Pool) Held(owner string) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held[owner]
}

func (p *Pool) take(owner string, n int64) bool {
	if !Allows(p.size, p.used, p.held[owner], n) {
		return false
	}
	p.add(owner, n)
	return true
}

func (p *Pool) add(owner string, n int64) {
	p.used += n
	if p.held[owner] += n; p.held[owner] == 0 {
		delete(p.held, owner)
	}
}
