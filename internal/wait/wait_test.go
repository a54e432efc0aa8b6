package wait

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesDoubleUpToTheLongest(t *testing.T) {
	b := Backoff{First: 3, Longest: 20}
	got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next(), b.Next()}
	b.Reset()
	got = append(got, b.Next())
	if want := []time.Duration{3, 6, 12, 20, 20, 3}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestJitterTakesAtMostHalfOfAPause(t *testing.T) {
	plain := Backoff{First: time.Millisecond, Longest: time.Minute}
	random := Backoff{First: time.Millisecond, Longest: time.Minute, Jitter: true}
	shortened := false
	for range 200 {
		whole, got := plain.Next(), random.Next()
		if got < whole/2 || got > whole {
			t.Fatalf("got %v, want %v to %v", got, whole/2, whole)
		}
		shortened = shortened || got < whole
	}
	if !shortened {
		t.Error("no pause was shortened")
	}
}

func TestWaitingEndsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		began, waits := time.Now(), 0
		b := Backoff{First: time.Second, Longest: time.Hour}
		for b.Wait(ctx) == nil {
			waits++
		}
		if waits != 2 || time.Since(began) != 5*time.Second {
			t.Errorf("got %d whole pauses in %v, want 2 in 5s", waits, time.Since(began))
		}
		if err := Sleep(ctx, 0); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v from a context that has ended", err)
		}
	})
}
