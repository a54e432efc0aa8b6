package container

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestTurnsToSpareComeLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := NewStartQueue(1)
		if err := turns.acquire(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		came := make(chan string, 3)
		wait := func(name string, spare bool) {
			go func() {
				if err := turns.acquire(t.Context(), spare); err != nil {
					t.Error(err)
				}
				came <- name
			}()
			synctest.Wait()
		}
		wait("spare", true)
		wait("first", false)
		wait("second", false)
		for _, want := range []string{"first", "second", "spare"} {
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
		if err := turns.acquire(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		gone := errors.New("gone")
		ctx, cancel := context.WithCancelCause(t.Context())
		gaveUp := make(chan error)
		go func() { gaveUp <- turns.acquire(ctx, false) }()
		synctest.Wait()
		cancel(gone)
		if err := <-gaveUp; !errors.Is(err, gone) {
			t.Errorf("got %v, want %v", err, gone)
		}
		turns.release()
		if err := turns.acquire(t.Context(), true); err != nil { // at once
			t.Error(err)
		}
	})
}
