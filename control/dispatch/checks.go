package dispatch

import (
	"context"
	"sync"
	"time"

	"ecs/internal/wait"
)

// checkEvery is the minimum time between the beginnings of two leadership checks.
// Heartbeats in between share the next check. An agent sends a heartbeat each second, and
// asks the other control nodes for a new leader after 2 s without an answer. If a heartbeat just misses a
// check, the time between two answers is up to 1 s, plus this interval, the duration of a
// check, and answerWithin.
const checkEvery = 400 * time.Millisecond

// slowCheck is the duration from which a leadership check is logged as slow. If checks
// take much longer, agents begin to look for another leader.
const slowCheck = 750 * time.Millisecond

// The result of a check is sent to answersAtOnce waiting heartbeats at a time, and to all
// within answerWithin. Answering hundreds of agents together would occupy the CPUs of
// both sides, and delay every task.
const (
	answersAtOnce = 16
	answerWithin  = 250 * time.Millisecond
)

// checks shares leadership checks between heartbeats. Each heartbeat gets the result of a
// check that began after its arrival.
type checks struct {
	verify func(context.Context) error
	slow   func(took time.Duration)                   // called after a slow check
	sleep  func(context.Context, time.Duration) error // tests make it late
	wake   chan struct{}
	mu     struct {
		sync.Mutex
		waiting []*beats
	}
}

func newChecks(verify func(context.Context) error, slow func(took time.Duration)) *checks {
	return &checks{verify: verify, slow: slow, sleep: wait.Sleep, wake: make(chan struct{}, 1)}
}

// beats are the heartbeats of one session. Only the newest one matters, so an agent has one place in the line.
type beats struct {
	checked chan check // one slot, for the newest result

	// guarded by checks.mu
	newest  uint64
	waiting bool
}

func newBeats() *beats { return &beats{checked: make(chan check, 1)} }

// check is the result of a leadership check for one heartbeat.
type check struct {
	of     *beats
	number uint64
	err    error // nil if this node led at some moment after the heartbeat had arrived
}

// ask makes a heartbeat wait for the next check, whose result arrives in b.checked. It does not block.
func (c *checks) ask(b *beats, number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b.newest = number
	if !b.waiting {
		b.waiting = true
		c.mu.waiting = append(c.mu.waiting, b)
		wait.Notify(c.wake)
	}
}

// take empties the line.
func (c *checks) take() []check {
	c.mu.Lock()
	defer c.mu.Unlock()
	asked := make([]check, len(c.mu.waiting))
	for i, b := range c.mu.waiting {
		asked[i], b.waiting = check{of: b, number: b.newest}, false
	}
	c.mu.waiting = nil
	return asked
}

// run does the checks until ctx ends.
func (c *checks) run(ctx context.Context) {
	for wait.Signal(ctx, c.wake) == nil {
		asked, began := c.take(), time.Now()
		if len(asked) == 0 {
			continue
		}
		err := c.verify(ctx)
		if took := time.Since(began); took > slowCheck && err == nil {
			c.slow(took)
		}
		c.answer(ctx, asked, err)
		if c.sleepUntil(ctx, began.Add(checkEvery)) != nil {
			return
		}
	}
}

// answer passes the result of a check to the sessions. Each group is due at a fixed time, because on a busy
// machine every pause ends late. If those delays added up, thousands of agents would wait for longer than a lease.
func (c *checks) answer(ctx context.Context, asked []check, err error) {
	began := time.Now()
	for i, a := range asked {
		if i%answersAtOnce == 0 && err == nil {
			_ = c.sleepUntil(ctx, began.Add(answerWithin*time.Duration(i)/time.Duration(len(asked)))) // the rest is answered at once
		}
		a.err = err
		select {
		case <-a.of.checked: // the session has not sent the previous answer yet
		default:
		}
		a.of.checked <- a // nobody else fills the slot
	}
}

// sleepUntil does not give up the CPU if the time has come already.
func (c *checks) sleepUntil(ctx context.Context, due time.Time) error {
	if left := time.Until(due); left > 0 {
		return c.sleep(ctx, left)
	}
	return ctx.Err()
}
