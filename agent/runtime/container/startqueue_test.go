package container

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestTurnsComeInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := NewStartQueue(1)
		if err := turns.acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		came := make(chan string, 2)
		wait := func(name string) {
			go func() {
				if err := turns.acquire(t.Context()); err != nil {
					t.Error(err)
				}
				came <- name
			}()
			synctest.Wait()
		}
		wait("first")
		wait("second")
		for _, want := range []string{"first", "second"} {
			turns.release()
			if got := <-came; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		turns.release()
	})
}

func TestTurnIsNotLostWithItsWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := NewStartQueue(1)
		if err := turns.acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		gone := errors.New("gone")
		ctx, cancel := context.WithCancelCause(t.Context())
		gaveUp := make(chan error)
		go func() { gaveUp <- turns.acquire(ctx) }()
		synctest.Wait()
		cancel(gone)
		if err := <-gaveUp; !errors.Is(err, gone) {
			t.Errorf("got %v, want %v", err, gone)
		}
		turns.release()
		if err := turns.acquire(t.Context()); err != nil { // at once
			t.Error(err)
		}
	})
}
