package container

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitingCallsDoNotLiftTheCPULimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		renewed := 0
		u := newUnthrottler(func() { renewed++ })
		callsWait := func(d time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			var calls sync.WaitGroup
			for range 20 {
				calls.Go(func() { u.assist(ctx) })
			}
			<-ctx.Done()
			calls.Wait()
		}
		if callsWait(stalledAfter / 2); renewed != 0 {
			t.Errorf("quick calls got %d renewals", renewed)
		}
		if callsWait(stalledAfter + 10*renewalPause + time.Millisecond); renewed != 10 {
			t.Errorf("stalled calls got %d renewals together, want 10", renewed)
		}
		for range 180 {
			callsWait(20 * time.Second)
		}
		const periods = int(time.Hour / (100 * time.Millisecond))
		if renewed < periods/10 || renewed > periods/9 {
			t.Errorf("calls that kept waiting got %d renewals in %d periods, want about a tenth", renewed, periods)
		}
	})
}
