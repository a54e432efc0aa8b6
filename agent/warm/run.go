package warm

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/armon/go-metrics"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// The metrics of this package, all under "warm".
const (
	metricWarm     = "parked"        // gauge: warm containers
	metricTaken    = "taken"         // counter, by result: hit, or the reason why there was none
	metricStart    = "park_ms"       // sample: how long the start of a warm container took
	metricFailures = "park_failures" // counter: failed starts
)

// Run fills and empties the pool until ctx ends. Unless Shut was called before, the
// remaining containers end with their lease.
func (p *Pool) Run(ctx context.Context) {
	defer close(p.stopped)
	defer p.watchers.Wait()
	timer := time.NewTimer(checkInterval)
	defer timer.Stop()
	for ctx.Err() == nil {
		j := p.next(time.Now())
		switch {
		case len(j.remove) > 0:
			p.removeAll(ctx, j.remove)
			continue
		case j.start:
			p.startOne(ctx, j.shape)
			continue
		case j.empty:
			close(p.empty)
			return
		}
		timer.Stop()
		if j.again > 0 {
			timer.Reset(j.again)
		}
		select {
		case <-p.wake:
		case <-timer.C:
		case <-ctx.Done():
		}
	}
}

// job is the next step of Run's loop; the zero value means nothing to do.
type job struct {
	remove []runtime.WarmContainer
	start  bool
	shape  task.Shape
	empty  bool
	again  time.Duration // when to check again; 0: after the next change
}

func (p *Pool) next(now time.Time) job {
	p.mu.Lock()
	defer p.mu.Unlock()
	lacking := p.retargetLocked(now)
	p.measureLocked()
	if n := len(p.mu.unwanted); n > 0 {
		few := 1 // one at a time, to leave the engine to tasks
		if p.mu.shut || p.slotsLocked() < p.slots {
			few = min(n, p.cfg.Removals)
		}
		j := job{remove: slices.Clone(p.mu.unwanted[n-few:])}
		p.mu.unwanted = slices.Delete(p.mu.unwanted, n-few, n)
		return j
	}
	if p.mu.shut {
		return job{empty: true}
	}
	j := job{}
	if len(p.mu.shapes) > 0 {
		j.again = checkInterval
	}
	if lacking == nil || p.mu.drained || p.mu.lease-p.cfg.Now() < leastLease {
		return j
	}
	if wait := maxPreemptionDelay - now.Sub(lacking.wanted); p.mu.urgent > 0 && wait > 0 {
		j.again = min(j.again, wait)
		return j
	}
	lacking.wanted = time.Time{}
	return job{start: true, shape: lacking.shape}
}

// startOne starts one more container of a shape.
func (p *Pool) startOne(life context.Context, shape task.Shape) {
	ctx, cancel := context.WithTimeout(life, startTimeout)
	defer cancel()
	p.mu.Lock()
	p.mu.abort = cancel
	p.mu.Unlock()
	began := time.Now()
	c, err := p.cfg.Runtime.StartWarm(ctx, runtime.WarmSpec{Shape: shape, Deadline: p.deadline})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.abort = nil
	s := p.mu.shapes[shape]
	if err != nil {
		p.startFailedLocked(ctx, s, err)
		return
	}
	p.cfg.Metrics.MeasureSince([]string{"warm", metricStart}, began)
	if s == nil || p.mu.lease == 0 {
		p.mu.unwanted = append(p.mu.unwanted, c) // the shape is not wanted any more
		return
	}
	b := &warmContainer{WarmContainer: c, since: time.Now()}
	b.renew(p.mu.lease)
	s.ready = append(s.ready, b)
	p.mu.version++
	p.watchers.Go(func() {
		select {
		case <-c.Gone():
			wait.Notify(p.wake)
		case <-life.Done():
		}
	})
}

// startFailedLocked handles a warm container that could not be started.
func (p *Pool) startFailedLocked(ctx context.Context, s *shapePool, err error) {
	if s == nil || errors.Is(ctx.Err(), context.Canceled) {
		return // it was cancelled
	}
	if errors.Is(err, runtime.ErrNoImage) {
		p.cfg.Metrics.IncrCounter([]string{"warm", metricFailures}, 1)
		p.emptyLocked(s)
		return
	}
	p.pauseLocked(s, time.Now(), err)
}

// pauseLocked makes the shape wait after a failure. The pause grows until a container is
// used or has survived.
func (p *Pool) pauseLocked(s *shapePool, now time.Time, err error) {
	p.cfg.Metrics.IncrCounter([]string{"warm", metricFailures}, 1)
	pause := s.pauses.Next()
	s.idle = now.Add(pause)
	p.cfg.Log.Warn("could not start a warm container", "image", s.ref, "err", err, "pause", pause)
}

// removeAll removes the containers in parallel.
func (p *Pool) removeAll(ctx context.Context, few []runtime.WarmContainer) {
	var all sync.WaitGroup
	defer all.Wait()
	for _, c := range few {
		all.Go(func() { p.remove(ctx, c) })
	}
}

func (p *Pool) remove(ctx context.Context, c runtime.WarmContainer) {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if err := c.Remove(ctx); err != nil && ctx.Err() == nil {
		// The sweeper removes it later.
		p.cfg.Log.Warn("could not remove a warm container", "err", err)
	}
}

// deadline returns the end of the lease, or 0 without a lease.
func (p *Pool) deadline() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.lease
}

func (p *Pool) measureLocked() {
	p.cfg.Metrics.SetGauge([]string{"warm", metricWarm}, float32(p.readyLocked()))
}

func (p *Pool) measureTake(result string) {
	p.cfg.Metrics.IncrCounterWithLabels([]string{"warm", metricTaken}, 1, []metrics.Label{{Name: "result", Value: result}})
}
