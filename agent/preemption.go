package agent

import (
	"fmt"
	"time"
)

// Preempt, as the cause of the end of Run's context, is like ErrForGood on a machine that is
// switched off soon, such as a preempted one.
type Preempt struct {
	Within time.Duration // from now until the machine is switched off
}

// Error implements error.
func (h *Preempt) Error() string {
	return fmt.Sprintf("the machine is switched off in %s", h.Within)
}

// Is reports whether target is ErrForGood.
func (h *Preempt) Is(target error) bool { return target == ErrForGood }

// pace is how an agent shares its time when it leaves.
type pace struct {
	grace    time.Duration // for running attempts
	handOver time.Duration // for its output; 0: other agents don't fetch it
	until    time.Time     // when the hand-over must have ended; zero: handOver alone counts
}

// preempted shares the time until the machine is switched off. Of the 30 s of a preempted one,
// attempts get 10 s to end by themselves. Ending the others and reporting all results takes
// about a second. Other agents fetch output until 25 s have passed, the newest first. That
// leaves 5 s for the goodbye, which has the unfinished tasks run elsewhere at once: without it
// the leader would wait until their leases have ended.
func (p pace) preempted(within time.Duration, now time.Time) pace {
	p.grace = min(p.grace, within/3)
	p.until = now.Add(within - within/6)
	return p
}

// left returns how long the hand-over may take that begins now.
func (p pace) left(now time.Time) time.Duration {
	if p.until.IsZero() {
		return p.handOver
	}
	return min(p.handOver, p.until.Sub(now))
}
