package shares

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestEachNameHasItsOwnTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, results := NewTurns(1), make(chan error, 3)
		use := func(ctx context.Context, name string) {
			leave, err := turns.Await(ctx, name)
			if err == nil {
				leave()
			}
			results <- err
		}
		leave, _ := turns.Await(t.Context(), "a")
		impatient, giveUp := context.WithCancelCause(t.Context())
		go use(impatient, "a")
		go use(t.Context(), "a")
		go use(t.Context(), "b")
		synctest.Wait()
		if len(results) != 1 || <-results != nil {
			t.Fatal("want only the caller with the other name to get a turn")
		}
		cause := errors.New("it took too long")
		giveUp(cause)
		if err := <-results; err != cause {
			t.Errorf("got %v, want the cause", err)
		}
		leave()
		leave()
		if err := <-results; err != nil || len(turns.lines) != 0 {
			t.Errorf("got %v and %d remembered names, want neither", err, len(turns.lines))
		}
	})
}
