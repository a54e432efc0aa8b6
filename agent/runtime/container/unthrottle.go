package container

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"ecs/internal/wait"
)

const (
	// A call without an answer after stalledAfter gets its container's CPU quota renewed after each renewalPause.
	stalledAfter = time.Second
	renewalPause = 15 * time.Millisecond
	// A container earns one renewal in each renewalEarnedAfter, and can save up savedRenewals. A renewal is worth
	// the quota of 100 ms, so in the long run the container exceeds its limit by about a tenth at most.
	renewalEarnedAfter = time.Second
	savedRenewals      = 300
)

// unthrottler helps the calls into one container along. Priority is not enough among hundreds of busy processes,
// because the CPU limit can stop the container before the helper's turn in every period. It has a budget, because
// calls also wait for other reasons, such as slow uploads ahead of them.
type unthrottler struct {
	renew  func()
	budget *rate.Limiter
	turn   chan struct{} // one renewal serves all waiting calls
}

func newUnthrottler(renew func()) *unthrottler {
	return &unthrottler{renew, rate.NewLimiter(rate.Every(renewalEarnedAfter), savedRenewals), make(chan struct{}, 1)}
}

// assist helps one call until ctx ends. It may be called concurrently.
func (u *unthrottler) assist(ctx context.Context) {
	if wait.Sleep(ctx, stalledAfter) != nil {
		return
	}
	select {
	case u.turn <- struct{}{}:
		defer func() { <-u.turn }()
	case <-ctx.Done():
		return
	}
	for wait.Sleep(ctx, renewalPause) == nil && u.budget.Wait(ctx) == nil {
		u.renew()
	}
}
