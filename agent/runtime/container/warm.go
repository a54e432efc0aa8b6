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

// warmPrefix begins the task id in the attempt ID of a warm container. Agents of other
// releases read it from labels and names of directories.
const warmPrefix = "parked-"

// isWarmAttemptID reports whether an attempt ID stands for a warm container. Its attempt
// number is 0, which no task has.
func isWarmAttemptID(t task.AttemptID) bool { return t.Attempt == 0 }

// undoTimeout is how long the removal of a warm container that has failed to start may take.
const undoTimeout = 10 * time.Second

// warmState belongs to a container that was started before it had an attempt. Its init
// has sent Hello and got no answer, so it sends nothing more until it ends. It does get
// lease renewals.
type warmState struct {
	attemptID task.AttemptID // with which it was built; its labels can't change
	owners    *warmOwners
	conn      *initConn
	gone      chan struct{} // closed when the container can't be bound any more
	ended     chan struct{} // closed when watch has ended
	lost      bool          // the container has ended; read after ended is closed

	mu        sync.Mutex
	used      bool // by a Bind, successful or not, or by Remove
	bound     bool // it has an attempt
	requested bool // watch has to leave the connection to the attempt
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
		owners: &m.owners, gone: make(chan struct{}), ended: make(chan struct{})}
	m.owners.bind(b.attemptID, task.AttemptID{}) // so that Reap does not remove it
	c, err := m.build(ctx, b.attemptID, p.Shape, false)
	if err != nil {
		b.disown()
		return nil, err
	}
	c.lease.current = p.Deadline
	if err := c.prepareWarm(ctx, b); err != nil {
		b.disown() // Reap removes it if the removal fails here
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
	c.life.Go(func() { // if the engine ends, its containers end too, or it loses track of them
		select {
		case <-c.judge.ended:
			b.stopListening()
		case <-b.ended:
		case <-c.life.Done():
		}
	})
	return nil
}

// watch observes the connection of a waiting init, on which nothing arrives unless init
// ends. It also returns when the attempt needs the connection or the container is removed.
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

// disown makes the Manager forget the container, so that Reap may remove it. b may be nil.
func (b *warmState) disown() {
	if b != nil {
		b.owners.remove(b.attemptID)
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

// stopListening ends watch as if init had ended.
func (b *warmState) stopListening() {
	b.mu.Lock()
	asked := b.requested
	b.mu.Unlock()
	if !asked { // else the attempt has the connection
		_ = b.conn.conn.SetReadDeadline(time.Unix(1, 0))
	}
}

// takeConn returns the connection for the attempt, or nil if it is lost.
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
	b.disown()
	return p.c.Remove(ctx)
}

// Bind implements runtime.WarmContainer.
func (p warmContainer) Bind(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	c, b := p.c, p.c.warm
	// An error in the start request does not make the container unusable.
	if f := checkArguments(o); f != nil {
		return nil, f
	}
	request, err := p.manager.initRequest(ctx, o)
	if f := new(runtime.Failure); errors.As(err, &f) {
		return nil, f
	}
	usable, first := b.claim()
	if err == nil && (!usable || c.backend.Outdated()) {
		err = runtime.ErrWarmGone
	}
	var moved Dir
	if err == nil { // this call is now the only user of the container
		moved, err = p.manager.cfg.Dirs.assign(c.dir, o.AttemptID)
	}
	if err != nil {
		if first {
			b.disown()
		}
		return nil, fmt.Errorf("bind container %s: %w", c.procs, err)
	}
	c.dir = moved
	c.assign(o, request)
	b.owners.bind(b.attemptID, o.AttemptID)
	b.mu.Lock()
	b.bound = true
	b.mu.Unlock()
	return c, nil
}

// isBound reports whether the container was warm and has got its attempt.
func (b *warmState) isBound() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bound
}

// claim reports whether the caller may bind the container; nobody can after this. first
// is true if there was no Bind or Remove before.
func (b *warmState) claim() (usable, first bool) {
	b.mu.Lock()
	first = !b.used
	usable = first && !wait.IsClosed(b.gone)
	b.used = true
	b.mu.Unlock()
	b.markGone()
	return usable, first
}

// startWarm starts the program in a warm container. If it fails before init has the
// start request, init never gets one.
func (c *container) startWarm(ctx context.Context) (phase, error) {
	l := c.warm.takeConn()
	if l == nil {
		return initMayRun, runtime.ErrWarmGone
	}
	c.lease.begin()
	c.procs.countCPU() // init has used more processor time since it started, to renew its lease
	err := c.lease.updateFence(ctx)
	if err == nil {
		if err = c.prepareProgram(ctx); err != nil {
			err = runtime.NotStarted{Err: err}
		}
	}
	// Checked last: if init ends after this, the attempt has started.
	if err == nil && (!l.isAlive() || l.resume(ctx, initwire.Position{}, c.finalRequest(l)) != nil) {
		err = cmp.Or(context.Cause(ctx), runtime.ErrWarmGone)
	}
	if err != nil {
		c.link.disconnect(l)
		return initMayRun, err
	}
	return running, c.awaitProgram(ctx, l)
}
