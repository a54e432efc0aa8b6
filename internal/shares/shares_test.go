package shares

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnOwnerHoldsAtMostWhatItLeavesFree(t *testing.T) {
	const size = 21
	for used := range int64(size + 5) { // a pool can be overfull if it was filled under another rule
		for held := range used + 1 {
			for n := range int64(size) {
				if got, want := Allows(size, used, held, n), n == 0 || held+n <= size-used-n; got != want {
					t.Fatalf("Allows(%d, %d, %d, %d) = %t", size, used, held, n, got)
				}
			}
		}
	}
	if Allows(size, 1, 1, math.MaxInt64) {
		t.Error("a huge request overflows")
	}
}

func takeAll(p *Pool, owner string) int64 {
	for p.Take(owner, 1) {
	}
	return p.Held(owner)
}

func TestGreedyOwnersLeaveRoomAndEndUpEqual(t *testing.T) {
	p, greedy := NewPool(1000), []string{"a", "b", "c"}
	for i, owner := range greedy {
		if got, want := takeAll(p, owner), p.Most()>>i; got != want {
			t.Errorf("%s got %d, want %d", owner, got, want)
		}
	}
	if !p.Take("small", 60) {
		t.Fatal("three greedy owners left no room for a small one")
	}
	p.Release("small", 60)
	for range 1000 {
		for _, owner := range greedy {
			p.Release(owner, 1)
			takeAll(p, owner)
		}
	}
	for _, owner := range greedy {
		held := p.Held(owner)
		if held < 248 || held > 252 {
			t.Errorf("%s holds %d, want about a quarter", owner, held)
		}
		p.Release(owner, held)
	}
	if p.Used() != 0 || len(p.held) != 0 {
		t.Errorf("the empty pool counts %d and remembers %v", p.Used(), p.held)
	}
}

func TestAnOwnerThatWaitsHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(8)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := p.Await(ctx, "a", 5); err == nil || ctx.Err() != nil {
			t.Errorf("got %v for more than an owner can hold, want an error at once", err)
		}
		takeAll(p, "a")
		takeAll(p, "b")
		a, b := make(chan error), make(chan error)
		go func() { a <- p.Await(ctx, "a", 1) }()
		synctest.Wait()
		go func() { b <- p.Await(ctx, "b", 1) }()
		synctest.Wait()
		p.Release("a", 2)
		if err := <-a; err != nil {
			t.Errorf("of two equal owners, the first to wait got %v", err)
		}
		if err := p.Await(ctx, "c", 1); err != nil {
			t.Errorf("a small owner got %v", err)
		}
		if err := <-b; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the end of the context", err)
		}
		p.Release("a", 3)
		if p.Held("b") != 2 {
			t.Errorf("b holds %d after it gave up, want 2", p.Held("b"))
		}
	})
}
