package runner

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/task"
)

func TestOnlyAdoptionsWithAmpleLeasesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waiting = 1000
		a, began := &adoptionLimiter{turn: make(chan struct{}, 1)}, time.Now()
		var all sync.WaitGroup
		for range immediateAdoptions + waiting {
			all.Go(func() { a.await(t.Context(), 5*time.Minute) })
		}
		synctest.Wait()
		if a.await(t.Context(), task.DefaultLease); time.Since(began) != 0 {
			t.Errorf("a short lease has waited for %s", time.Since(began))
		}
		if all.Wait(); time.Since(began) != waiting*adoptionPause {
			t.Errorf("the others took %s, want %s", time.Since(began), waiting*adoptionPause)
		}
	})
}
