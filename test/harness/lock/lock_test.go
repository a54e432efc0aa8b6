package lock_test

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ecs/test/harness/lock"
)

func TestALockHasOneHolderAtATime(t *testing.T) {
	name := rand.Text() // other checkouts on this machine share the locks
	unlock, err := lock.Try(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lock.Try(name); !errors.Is(err, lock.ErrHeld) {
		t.Errorf("a second Try returned %v, want ErrHeld", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := lock.Take(ended, name); !errors.Is(err, context.Canceled) {
		t.Errorf("Take with an ended context returned %v, want the context's error", err)
	}

	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		time.AfterFunc(time.Second, unlock)
		again, err := lock.Take(t.Context(), name)
		if err != nil {
			t.Fatalf("Take returned %v, want it to wait for the release", err)
		}
		again()
		if waited := time.Since(start); waited < time.Second {
			t.Errorf("Take returned after %s, before the release", waited)
		}
	})
}
