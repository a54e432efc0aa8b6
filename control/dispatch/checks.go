package dispatch

import (
	"context"
	"slices"
	"sync"
	"time"

	"ecs/internal/wait"
)

// checkEvery is the minimum time between the beginnings of two leadership checks.
// Requests in between share the next check. An agent sends a heartbeat each second, and
// considers this node lost after 2 s without an answer. If a heartbeat just misses a
// check, the time between two answers is up to 1 s, plus this interval, the duration of a
// check, and answerWithin.
const checkEvery = 400 * time.Millisecond

// slowCheck is the duration from which a leadership check is logged as slow. If checks
// take much longer, agents begin to consider this node lost.
const slowCheck = 750 * time.Millisecond

// The result of a check is sent to answersAtOnce waiting heartbeats at a time, and to all
// within answerWithin. Answering hundreds of agents together would occupy the CPUs of
// both sides, and delay every task.
const (
	answersAtOnce = 16
	answerWithin  = 250 * time.Millisecond
)

// checks shares leadership checks between heartbeats. Each caller gets the result of a
// check that began after its call.
type checks struct {
	verify func(context.Context) error
	slow   func(took time.Duration) // called after a slow check
	wake   chan struct{}
	mu     struct {
		sync.Mutex
		waiting []chan check
	}
}

func newChecks(verify func(context.Context) error, slow func(took time.Duration)) *checks {
	return &checks{verify: verify, slow: slow, wake: make(chan struct{}, 1)}
}

// check is the result of one leadership check, and when it began.
type check struct {
	began time.Time
	err   error
}

// leading waits for a check that begins after the call. The error is nil if this node led
// at some moment after that.
func (c *checks) leading(ctx context.Context) (began time.Time, err error) {
	answer := make(chan check, 1)
	c.mu.Lock()
	c.mu.waiting = append(c.mu.waiting, answer)
	c.mu.Unlock()
	wait.Notify(c.wake)
	select {
	case found := <-answer:
		return found.began, found.err
	case <-ctx.Done():
		return time.Time{}, ctx.Err()
	}
}

// run does the checks until ctx ends.
func (c *checks) run(ctx context.Context) {
	for wait.Signal(ctx, c.wake) == nil {
		c.mu.Lock()
		asked := c.mu.waiting
		c.mu.waiting = nil
		c.mu.Unlock()
		found := check{began: time.Now()}
		found.err = c.verify(ctx)
		if took := time.Since(found.began); took > slowCheck && found.err == nil {
			c.slow(took)
		}
		found.answer(ctx, asked)
		if wait.Sleep(ctx, checkEvery-time.Since(found.began)) != nil {
			return
		}
	}
}

// answer sends the result to the waiting callers. When ctx ends, it stops pausing.
func (found check) answer(ctx context.Context, asked []chan check) {
	groups := slices.Collect(slices.Chunk(asked, answersAtOnce))
	for i, group := range groups {
		if i > 0 && found.err == nil {
			_ = wait.Sleep(ctx, answerWithin/time.Duration(len(groups)))
		}
		for _, answer := range group {
			answer <- found
		}
	}
}
