package container

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"ecs/internal/wait"
)

const (
	// Renewals begin when a call has waited for stalledAfter, and are at least renewalPause apart.
	stalledAfter = time.Second
	renewalPause = 15 * time.Millisecond
	// These are the refill interval and the size of each container's token bucket. A renewal grants the quota of
	// one 100 ms period, so one renewal per second lets the container exceed its CPU limit by about a tenth.
	renewalEarnedAfter = time.Second
	savedRenewals      = 300
)

// unthrottler renews a container's CPU quota while a call waits for its first answer. Hundreds of busy processes
// can otherwise use up the quota of every period before the helper runs, despite its priority. The rate of
// renewals is limited, because calls also wait for other reasons, such as slow uploads ahead of them.
type unthrottler struct {
	renew  func()
	budget *rate.Limiter
	turn   chan struct{} // one renewal serves all waiting calls
}

func newUnthrottler(renew func()) *unthrottler {
	return &unthrottler{renew, rate.NewLimiter(rate.Every(renewalEarnedAfter), savedRenewals), make(chan struct{}, 1)}
}

// assist renews the quota for one waiting call until ctx ends. It may be called concurrently.
func (u *unthrottler) assist(ctx context.Context) {
	if wait.Sleep(ctx, stalledAfter) != nil {
		return
	}
	if wait.Send(ctx, u.turn, struct{}{}) != nil {
		return
	}
	defer func() { <-u.turn }()
	for wait.Sleep(ctx, renewalPause) == nil && u.budget.Wait(ctx) == nil {
		u.renew()
	}
}
