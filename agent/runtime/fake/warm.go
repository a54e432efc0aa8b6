package fake

import (
	"context"
	"fmt"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// warmState is the extra state of a warm container. Such a container starts without an attempt, and Bind assigns one to
// it later.
type warmState struct {
	gone chan struct{} // gone is closed when the container can no longer take an attempt.
	// by is the agent process that started the container, or nil after Bind or Remove. The engine's lock guards it.
	by *process

	mu    sync.Mutex
	left  bool // left is true once the channel gone has been closed.
	used  bool // used is true once Bind or Remove has been called, even if Bind failed.
	bound bool // bound is true once Bind has assigned an attempt.
	dead  bool
	lease time.Duration
	fence *time.Timer // fence ends the container before its lease expires. It is nil without a lease.
}

// warmContainer implements runtime.WarmContainer. It controls one warm container on behalf of the simulated agent
// process that started it.
type warmContainer struct {
	view
	c *container
}

func (v view) StartWarm(ctx context.Context, p runtime.WarmSpec) (runtime.WarmContainer, error) {
	d := v.e.delays()
	if err := v.call(ctx, d.create+d.start); err != nil {
		return nil, fmt.Errorf("start a warm container: %w", err)
	}
	c := newContainer(ctx, v, runtime.StartRequest{})
	c.tok = task.AttemptID{Task: task.ID(fmt.Sprintf("warm-%d", c.number))}
	c.warm = &warmState{gone: make(chan struct{}), by: v.process}
	v.e.mu.Lock()
	v.e.mu.containers[containerName{task: c.tok.Task}] = c
	v.e.mu.Unlock()
	if p.Deadline != nil {
		c.warm.renew(v.e, p.Deadline())
	}
	return warmContainer{v, c}, nil
}

// warmFor reports whether c is a warm container that the agent process p has started and not yet used. The caller must
// hold the engine's lock.
func (c *container) warmFor(p *process) bool { return c.warm != nil && p != nil && c.warm.by == p }

func (b *warmState) markGone() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.markGoneLocked()
}

func (b *warmState) markGoneLocked() {
	if !b.left {
		b.left = true
		close(b.gone)
	}
	if b.fence != nil {
		b.fence.Stop()
	}
}

// end simulates the death of the warm container. An attempt then fails to start in it.
func (b *warmState) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dead = true
	b.markGoneLocked()
}

func (b *warmState) alive() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.dead
}

// renew extends the warm container's lease. The parameter end is the new expiry time. Unless the lease is renewed
// again, a timer kills the container 2 seconds (task.FenceAhead) before that time.
func (b *warmState) renew(e *Engine, end time.Duration) {
	now := e.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	if end <= b.lease || b.left {
		return
	}
	if b.lease = end; b.fence != nil {
		b.fence.Stop()
	}
	b.fence = time.AfterFunc(end-task.FenceAhead-now, func() {
		b.mu.Lock()
		lapsed := b.lease == end && !b.left
		b.mu.Unlock()
		if lapsed {
			b.end()
		}
	})
}

// Gone implements runtime.WarmContainer.
func (p warmContainer) Gone() <-chan struct{} { return p.c.warm.gone }

// Renew implements runtime.WarmContainer.
func (p warmContainer) Renew(end time.Duration) {
	if !p.dead() {
		p.c.warm.renew(p.e, end)
	}
}

// Bind implements runtime.WarmContainer.
func (p warmContainer) Bind(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	c, b := p.c, p.c.warm
	if len(scriptOf(&o.Spec)) == 0 {
		return nil, startFailed("no command specified")
	}
	b.mu.Lock()
	usable := !b.used && !b.left
	b.used = true
	b.markGoneLocked()
	b.mu.Unlock()
	if !usable {
		return nil, fmt.Errorf("bind container: %w", runtime.ErrWarmGone)
	}
	if p.dead() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	p.e.mu.Lock()
	defer p.e.mu.Unlock()
	if key := (containerName{task: c.tok.Task}); p.e.mu.containers[key] != c {
		return nil, fmt.Errorf("bind container: %w", runtime.ErrWarmGone)
	} else {
		delete(p.e.mu.containers, key)
	}
	c.tok, c.spec, c.image, c.input = o.AttemptID, o.Spec, o.Image.ID, newInput(o.Spec)
	c.identity.Store(&o.Identity)
	c.streams = [2]*stream{newStream(o.Output.Stdout), newStream(o.Output.Stderr)}
	p.e.mu.containers[containerName{c.tok.Task, c.tok.Attempt}] = c
	b.by = nil
	b.mu.Lock()
	b.bound = true
	b.mu.Unlock()
	return &handle{view: p.view, container: c, checkStart: o.CheckStart, deadline: o.Deadline, tar: o.Tar}, nil
}

// Remove implements runtime.WarmContainer.
func (p warmContainer) Remove(ctx context.Context) error {
	b := p.c.warm
	b.mu.Lock()
	bound := b.bound
	b.used = true
	b.markGoneLocked()
	b.mu.Unlock()
	if bound {
		return nil
	}
	p.e.mu.Lock()
	b.by = nil // Reap, the cleanup of unclaimed containers, skips this container while b.by is set.
	p.e.mu.Unlock()
	return p.handle(p.c).Remove(ctx)
}

// WarmCount returns how many warm containers the node has.
func (e *Engine) WarmCount(node string) int { return len(e.waiting(node)) }

// KillWarm kills all warm containers of the node, as `docker kill` would. That includes those that have been assigned
// an attempt whose program has not started yet.
func (e *Engine) KillWarm(node string) {
	for _, c := range e.waiting(node) {
		c.warm.end()
	}
}

func (e *Engine) waiting(node string) (found []*container) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.mu.containers {
		if c.node == node && c.warm != nil && !c.begun() {
			found = append(found, c)
		}
	}
	return found
}
