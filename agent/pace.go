package agent

import (
	"context"
	"errors"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// These limit how long sandboxes are saved, because the node's unfinished tasks run elsewhere only afterwards.
	movesWhenStopped = 30 * time.Second
	movesForGood     = task.MovesWithin
	// These limit how long a move that fails is repeated. The first outlasts an election, but does not hold
	// up the shutdown of a whole cluster for long.
	patienceWhenStopped = 15 * time.Second
	patienceForGood     = time.Minute
	// noticeCheck is how often a leaving agent looks for a notice of preemption.
	noticeCheck = 250 * time.Millisecond
)

// pace says how an agent divides its time between the steps of leaving.
type pace struct {
	why      string        // for the owners of its tasks, see task.Leaving
	grace    time.Duration // for running attempts
	handOver time.Duration // for its output; 0: other agents don't fetch it
	until    time.Time     // when the hand-over must have ended; zero: handOver alone counts

	movesBegin, movesEnd time.Time     // of its sandboxes
	patience             time.Duration // see move.Mover.Move
}

// preempted divides the time until the machine is switched off. With a notice of 30 s,
// attempts get 10 s to end by themselves. Ending the others and reporting all results takes
// about a second. Sandboxes are saved from the start until 20 s have passed, and other agents fetch output
// until 25 s have passed, the newest first. That leaves 5 s for the goodbye, after which the unfinished
// tasks run elsewhere at once. Without it the leader would wait until their leases have ended.
func (p pace) preempted(within time.Duration, now time.Time) pace {
	p.why = task.LeavingPreempted
	p.grace = min(p.grace, within/3)
	p.until = now.Add(within - within/6)
	p.movesBegin, p.movesEnd = now, now.Add(min(within-within/3, movesForGood))
	return p
}

// left returns how long a hand-over may take if it begins now.
func (p pace) left(now time.Time) time.Duration {
	if p.until.IsZero() {
		return p.handOver
	}
	return min(p.handOver, p.until.Sub(now))
}

// departure is why and when an agent has begun to leave.
type departure struct {
	cfg   *Config
	cause error // of the end of Run's context
	began time.Time
}

// pace returns the pace that applies now. It changes if a stopped agent gets a notice of preemption.
func (d departure) pace() pace {
	cause := d.cause
	if !errors.Is(cause, ErrForGood) && d.cfg.Preempted != nil {
		if notice := d.cfg.Preempted(); notice != nil {
			cause = notice
		}
	}
	p := pace{why: task.LeavingStopped, grace: d.cfg.Grace, movesBegin: d.began.Add(d.cfg.Grace), patience: patienceWhenStopped}
	p.movesEnd = p.movesBegin.Add(movesWhenStopped)
	if errors.Is(cause, ErrForGood) {
		p.why, p.handOver = task.LeavingForGood, d.cfg.HandOver
		p.movesEnd, p.patience = p.movesBegin.Add(movesForGood), patienceForGood
	}
	if notice := new(Preempt); errors.As(cause, &notice) {
		p = p.preempted(notice.Within, d.began)
	}
	return p
}

// await waits for a time of the pace, or for the end of ctx.
func (d departure) await(ctx context.Context, when func(pace) time.Time) {
	for {
		if left := time.Until(when(d.pace())); left <= 0 || wait.Sleep(ctx, min(left, noticeCheck)) != nil {
			return
		}
	}
}
