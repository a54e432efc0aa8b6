package runner

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestRemovalsWaitForABurstWithinLimits(t *testing.T) {
	for name, c := range map[string]struct {
		lasts      time.Duration
		each       int64
		waiting    int64
		removedAll time.Duration
	}{
		"no burst":         {0, 1, 0, 0},
		"many containers":  {time.Second, 1, maxPostponed, time.Second + burstGap},
		"large containers": {time.Second, 300, 3, time.Second + burstGap},
		"constant load":    {time.Hour, 1, maxPostponed, maxRemovalDelay},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, began := &burst{memoryBudget: 1000}, time.Now()
			defer time.AfterFunc(c.lasts, b.enter()).Stop()
			synctest.Wait()
			var waiting atomic.Int64
			var all sync.WaitGroup
			for range 2 * maxPostponed {
				waiting.Add(1)
				all.Go(func() { b.await(t.Context(), c.each, nil); waiting.Add(-1) })
			}
			synctest.Wait()
			got := waiting.Load()
			if all.Wait(); got != c.waiting || time.Since(began) != c.removedAll || b.memoryBudget != 1000 {
				t.Errorf("%s: %d removals waited for %s, want %d for %s", name, got, time.Since(began), c.waiting, c.removedAll)
			}
		})
	}
}
