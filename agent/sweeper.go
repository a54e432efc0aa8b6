package agent

import (
	"context"
	"sync"
	"time"

	"ecs/internal/task"
)

const (
	sweepEvery   = time.Minute
	sweepTimeout = time.Minute
)

// claims are the attempts that have a container, or may get one. Its methods are safe for
// concurrent use.
type claims struct {
	mu         sync.Mutex
	attemptIDs map[task.AttemptID]bool
}

func newClaims() *claims { return &claims{attemptIDs: map[task.AttemptID]bool{}} }

func (c *claims) add(tok task.AttemptID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attemptIDs[tok] = true
}

func (c *claims) drop(tok task.AttemptID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.attemptIDs, tok)
}

func (c *claims) has(tok task.AttemptID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.attemptIDs[tok]
}

// sweep removes what is no longer needed, regularly and on request: old output, and
// containers without an attempt. Those remain after a crash of the agent, a lost answer or
// a failed removal.
func (a *Agent) sweep(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-a.sweepNow:
		case <-ctx.Done():
			return
		}
		a.cfg.Spool.Expire(time.Now(), a.cfg.OutputAge)
		if err := a.reap(ctx); err != nil && ctx.Err() == nil {
			a.cfg.Log.Warn("could not remove containers without an attempt", "err", err)
		}
	}
}

// reap removes containers without an attempt, once.
func (a *Agent) reap(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	n, err := a.cfg.Runtime.Reap(ctx, a.supervisor.claims.has)
	if n > 0 {
		count(a.cfg.Metrics, metricSwept, n)
		a.cfg.Log.Warn("removed containers without an attempt", "containers", n)
	}
	return err
}

// rememberedTokens is how many ended attempts a node remembers.
const rememberedTokens = 4096

// recent remembers ended attempts, so that an attempt that is assigned twice does not run
// twice. Attempts of earlier epochs are refused anyway.
type recent struct {
	ring []task.AttemptID
	next int
	set  map[task.AttemptID]bool
}

func newRecent() recent {
	return recent{ring: make([]task.AttemptID, 0, 64), set: map[task.AttemptID]bool{}}
}

func (r *recent) add(tok task.AttemptID) {
	if len(r.ring) < rememberedTokens {
		r.ring = append(r.ring, tok)
	} else {
		delete(r.set, r.ring[r.next])
		r.ring[r.next] = tok
		r.next = (r.next + 1) % rememberedTokens
	}
	r.set[tok] = true
}

func (r *recent) has(tok task.AttemptID) bool { return r.set[tok] }
