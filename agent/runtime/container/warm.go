package container

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// warmPrefix is the prefix of the made-up task ID that a warm container has. The prefix must not change, because agents
// of other releases read it from container labels and directory names.
const warmPrefix = "parked-"

// isWarmAttemptID reports whether t is the placeholder ID of a warm container. A placeholder has attempt number 0,
// which no real attempt has.
func isWarmAttemptID(t task.AttemptID) bool { return t.Attempt == 0 }

// undoTimeout is the time limit for removing a warm container after its start has failed.
const undoTimeout = 10 * time.Second

// warmState holds the state of a warm container, which is started before it has an attempt. Bind later gives the
// container to an attempt.
//
// The container's ecs-init has sent its first message, Hello, and sends nothing more until the agent responds. The
// agent responds only when the attempt starts. Until then, the agent sends only lease renewals.
type warmState struct {
	// attemptID is the placeholder ID with which the container was built. It stays the same after Bind, because a
	// container's labels can't be changed.
	attemptID task.AttemptID
	attempts  *warmAttempts
	conn      *initConn
	gone      chan struct{} // gone is closed when the container can no longer be given to an attempt.
	ended     chan struct{} // ended is closed when the method watch returns.
	lost      bool          // lost is true if the container has ended. Read it only after the channel ended is closed.

	mu    sync.Mutex
	used  bool // used is true once Remove was called, or Bind has tried to claim the container.
	bound bool // bound is true once the container has been given to an attempt.
	// requested is true once the attempt has called takeConn to take over the connection to ecs-init. b.watch, which
	// monitors the connection until then, must leave it open for the attempt.
	requested bool
}

// warmContainer implements runtime.WarmContainer.
type warmContainer struct {
	c       *container
	manager *Manager
}

// StartWarm does what runtime.Runtime.StartWarm describes.
func (m *Manager) StartWarm(ctx context.Context, p runtime.WarmSpec) (runtime.WarmContainer, error) {
	if !fullID().MatchString(p.Shape.Image) {
		return nil, fmt.Errorf("start a warm container: image %q is not a full id", p.Shape.Image)
	}
	b := &warmState{attemptID: task.AttemptID{Task: task.ID(warmPrefix + strings.ToLower(rand.Text()))},
		attempts: &m.warmAttempts, gone: make(chan struct{}), ended: make(chan struct{})}
	// Register the container before it exists, so that the periodic cleanup (Reap) does not remove it.
	m.warmAttempts.bind(b.attemptID, task.AttemptID{})
	c, err := m.build(ctx, b.attemptID, p.Shape, false, nil)
	if err != nil {
		b.untrack()
		return nil, err
	}
	c.lease.current = p.Deadline
	if err := c.prepareWarm(ctx, b); err != nil {
		b.untrack() // If c.Remove fails below, the periodic cleanup (Reap) removes the container.
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
		defer cancel()
		return nil, errors.Join(fmt.Errorf("start warm container %s: %w", c.procs, err), c.Remove(undo))
	}
	return warmContainer{c, m}, nil
}

// prepareWarm starts the container, whose init then waits for a start request.
func (c *container) prepareWarm(ctx context.Context, b *warmState) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	unwatch := context.AfterFunc(c.life, func() { cancel(context.Cause(c.life)) })
	defer unwatch()
	l, _, err := c.startInit(ctx)
	if err != nil {
		return err
	}
	b.conn, c.warm = l, b
	go l.write()
	c.link.conn.Store(l)
	l.renew(c.lease.end() - task.FenceAhead)
	c.life.Go(func() { b.watch(c.life, c.link) })
	// Stop using this warm container as soon as the wait for its end returns, which closes c.judge.ended. The wait also
	// returns if the engine stops. The container is unusable then too, because the engine either ends its containers or
	// loses track of them.
	//
	// A container whose data set has changed is given up too, which lets the operator detach the old disk.
	c.life.Go(func() {
		defer c.data.AfterChange(func(error) { b.stopListening() })()
		select {
		case <-c.judge.ended:
			b.stopListening()
		case <-b.ended:
		case <-c.life.Done():
		}
	})
	return nil
}

// watch waits until a warm container's ecs-init exits or the container is removed, and then marks the container as
// unusable (b.lost). ecs-init sends nothing while it waits for a task. So if its connection becomes readable, ecs-init
// has exited.
//
// When a task starts in the container, takeConn interrupts the wait. watch then returns and leaves the connection open.
func (b *warmState) watch(life context.Context, link *link) {
	unwatch := context.AfterFunc(life, b.stopListening)
	defer unwatch()
	err := b.conn.awaitData()
	b.mu.Lock()
	b.lost = err == nil || !b.requested
	lost := b.lost
	b.mu.Unlock()
	if lost {
		b.markGone()
		link.conn.Store(nil)
		b.conn.close()
	}
	close(b.ended)
}

// untrack makes the Manager forget the container, so that Reap may remove it. b may be nil.
func (b *warmState) untrack() {
	if b != nil {
		b.attempts.remove(b.attemptID)
	}
}

// markGone records that the container can't be bound any more.
func (b *warmState) markGone() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !wait.IsClosed(b.gone) {
		close(b.gone)
	}
}

// stopListening interrupts the read on which b.watch waits. b.watch then marks the container as lost, as if ecs-init
// had ended. stopListening does nothing if an attempt has already asked for the connection.
func (b *warmState) stopListening() {
	b.mu.Lock()
	asked := b.requested
	b.mu.Unlock()
	if !asked { // After takeConn, the attempt reads from the connection, and a deadline would break its reads.
		_ = b.conn.conn.SetReadDeadline(time.Unix(1, 0))
	}
}

// takeConn returns the connection to the warm container's ecs-init, for the attempt to use. It first stops b.watch,
// which has been monitoring that connection. It returns nil if the container has ended.
func (b *warmState) takeConn() *initConn {
	b.mu.Lock()
	b.requested = true
	b.mu.Unlock()
	_ = b.conn.conn.SetReadDeadline(time.Unix(1, 0))
	<-b.ended
	if b.lost || b.conn.conn.SetReadDeadline(time.Time{}) != nil {
		return nil
	}
	return b.conn
}

// Gone implements runtime.WarmContainer.
func (p warmContainer) Gone() <-chan struct{} { return p.c.warm.gone }

// Renew implements runtime.WarmContainer.
func (p warmContainer) Renew(end time.Duration) { p.c.Renew(end) }

// Remove implements runtime.WarmContainer.
func (p warmContainer) Remove(ctx context.Context) error {
	b := p.c.warm
	b.mu.Lock()
	bound := b.bound
	b.used = true
	b.mu.Unlock()
	if bound {
		return nil
	}
	b.markGone()
	b.untrack()
	return p.c.Remove(ctx)
}

// Bind implements runtime.WarmContainer.
func (p warmContainer) Bind(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	c, b := p.c, p.c.warm
	// Check the request before claiming the container, so that an invalid request leaves the container usable for
	// another attempt.
	if f := checkArguments(o); f != nil {
		return nil, f
	}
	request, err := p.manager.initRequest(ctx, o)
	if f := new(runtime.Failure); errors.As(err, &f) {
		return nil, f
	}
	usable, first := b.claim()
	if err == nil && (!usable || c.backend.Outdated() || c.data.Check(ctx) != nil) {
		err = runtime.ErrWarmGone
	}
	var moved Dir
	if err == nil { // this call is now the only user of the container
		moved, err = p.manager.cfg.Dirs.assign(c.dir, o.AttemptID)
	}
	if err != nil {
		if first {
			b.untrack()
		}
		return nil, fmt.Errorf("bind container %s: %w", c.procs, err)
	}
	c.dir = moved
	c.assign(o, request)
	b.attempts.bind(b.attemptID, o.AttemptID)
	b.mu.Lock()
	b.bound = true
	b.mu.Unlock()
	return c, nil
}

// isBound reports whether this is a warm container that has been given to an attempt. b may be nil.
func (b *warmState) isBound() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bound
}

// claim reserves the warm container, so that the caller can give it to an attempt. Only one caller can succeed. The
// results are:
//   - usable: the claim has succeeded. This is the first claim, and the container has not ended or been
//     removed.
//   - first: neither claim nor Remove was called before, though the container may have ended.
func (b *warmState) claim() (usable, first bool) {
	b.mu.Lock()
	first = !b.used
	usable = first && !wait.IsClosed(b.gone)
	b.used = true
	b.mu.Unlock()
	b.markGone()
	return usable, first
}

// startWarm starts the program in a warm container. If startWarm fails before ecs-init has received the whole start
// request, it closes the connection, so that the program can never start later.
func (c *container) startWarm(ctx context.Context) (phase, error) {
	l := c.warm.takeConn()
	if l == nil {
		return initMayRun, runtime.ErrWarmGone
	}
	c.lease.begin()
	// While the warm container was waiting, ecs-init used CPU time to handle lease renewals. Record the CPU time used
	// so far, so that it is not charged to the program.
	c.procs.countCPU()
	err := c.lease.updateFence(ctx)
	if err == nil {
		if err = c.prepareProgram(ctx); err != nil {
			err = runtime.NotStarted{Err: err}
		}
	}
	// l.resume sends ecs-init the request to start the program. Check that ecs-init is alive right before that, as late
	// as possible. If ecs-init is dead now, the error is ErrWarmGone, and the attempt can use another container. Once
	// the request has been sent, the attempt counts as started.
	if err == nil && (!l.isAlive() || l.resume(ctx, initwire.Position{}, c.finalRequest(l)) != nil) {
		err = cmp.Or(context.Cause(ctx), runtime.ErrWarmGone)
	}
	if err != nil {
		c.link.disconnect(l)
		return initMayRun, err
	}
	return running, c.awaitProgram(ctx, l)
}
