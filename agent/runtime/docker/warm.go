package docker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/fence"
	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

// The fence gets lease renewals in steps of 3 s, so what it has confirmed for a warm
// container may be older than the lease. The start of the program does not wait for the
// rest, which follows within a second, if that is at most fenceLag and the confirmed end
// is at least fencedFor away. If the agent dies in that second, its next process has that
// much less time to adopt the program.
const (
	fenceLag  = 5 * time.Second
	fencedFor = 3 * time.Second
)

// warmState belongs to a container that was started before it had an attempt. Its init
// has sent Hello and got no answer, so it sends nothing more until it ends. It does get
// lease renewals.
type warmState struct {
	attemptID task.AttemptID // the token in its labels, which can't change
	conn      *initConn
	gone      chan struct{} // closed when the container can't be bound any more
	ended     chan struct{} // closed when watchWarm has ended
	lost      bool          // the container has ended; read after ended is closed

	mu        sync.Mutex
	used      bool // by a Bind, successful or not, or by Remove
	bound     bool // it has an attempt
	isGone    bool
	requested bool // watchWarm has to leave the connection to the attempt
}

// warmContainer implements runtime.WarmContainer.
type warmContainer struct{ c *attempt }

// StartWarm implements runtime.Runtime.
func (r *Runtime) StartWarm(ctx context.Context, p runtime.WarmSpec) (runtime.WarmContainer, error) {
	if !fullID.MatchString(p.Shape.Image) {
		return nil, fmt.Errorf("start a warm container: image %q is not a full id", p.Shape.Image)
	}
	b := &warmState{attemptID: task.AttemptID{Task: task.ID(warmPrefix + strings.ToLower(rand.Text()))},
		gone: make(chan struct{}), ended: make(chan struct{})}
	r.warm.add(b.attemptID) // so that Reap does not remove it
	c, err := r.build(ctx, b.attemptID, p.Shape)
	if err != nil {
		r.warm.remove(b.attemptID)
		return nil, err
	}
	c.deadline = p.Deadline
	if err := c.prepareWarm(ctx, b); err != nil {
		r.warm.remove(b.attemptID) // Reap removes it if the removal fails here
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), shortCall)
		defer cancel()
		return nil, errors.Join(fmt.Errorf("start warm container %s: %w", short(c.id), err), c.Remove(undo))
	}
	return warmContainer{c}, nil
}

// prepareWarm starts the container, whose init then waits for an order.
func (c *attempt) prepareWarm(ctx context.Context, b *warmState) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	unwatch := context.AfterFunc(c.life, func() { cancel(context.Cause(c.life)) })
	defer unwatch()
	l, _, err := c.startInit(ctx, true)
	if err != nil {
		return err
	}
	// An attempt needs these steps too, so they are done in advance.
	c.countCPU()
	if err := c.recordAndFence(ctx); err != nil {
		l.conn.Close()
		return err
	}
	b.conn, c.warm = l, b
	go l.write()
	c.setConnection(l)
	l.renew(c.lease() - task.FenceAhead)
	c.spawn(func() { c.watchWarm(b) })
	c.spawn(func() { // if the engine ends, its containers end too, or it loses track of them
		select {
		case n := <-c.exits:
			c.exits <- n
			b.stopListening()
		case <-b.ended:
		case <-c.life.Done():
		}
	})
	return nil
}

// watchWarm waits on the connection of an init that sends nothing until it ends, the
// attempt needs the connection, or the container is removed.
func (c *attempt) watchWarm(b *warmState) {
	unwatch := context.AfterFunc(c.life, b.stopListening)
	defer unwatch()
	err := b.conn.awaitData()
	b.mu.Lock()
	b.lost = err == nil || !b.requested
	lost := b.lost
	b.mu.Unlock()
	if lost {
		b.markGone()
		c.mu.Lock()
		c.mu.conn = nil
		c.mu.Unlock()
		b.conn.close()
	}
	close(b.ended)
}

// markGone records that the container can't be bound any more.
func (b *warmState) markGone() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isGone {
		b.isGone = true
		close(b.gone)
	}
}

// stopListening ends watchWarm as if init had ended.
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

// awaitData blocks until there is something to read, without reading it. It returns nil
// if there is data or the connection has ended.
func (l *initConn) awaitData() error {
	raw, err := l.conn.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) bool { return !isIdle(int(fd)) })
}

// isIdle reports whether the connection is open and has no data.
func isIdle(fd int) bool {
	var one [1]byte
	for {
		_, _, err := unix.Recvfrom(fd, one[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		if err != syscall.EINTR {
			return err == syscall.EAGAIN
		}
	}
}

// isAlive reports whether an init that waits for an order still exists. If it has ended,
// the kernel has closed its connection.
func (l *initConn) isAlive() bool {
	raw, err := l.conn.SyscallConn()
	if err != nil {
		return false
	}
	silent := false
	err = raw.Control(func(fd uintptr) { silent = isIdle(int(fd)) })
	return err == nil && silent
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
	p.c.r.warm.remove(b.attemptID) // from now on Reap may remove it too
	return p.c.Remove(ctx)
}

// Bind implements runtime.WarmContainer.
func (p warmContainer) Bind(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	c, b := p.c, p.c.warm
	// An error in the order does not make the container unusable.
	if f := refuse(o); f != nil {
		return nil, f
	}
	request, err := c.r.initOrder(ctx, o)
	if f := new(runtime.Failure); errors.As(err, &f) {
		return nil, f
	}
	usable, first := b.claim()
	if err == nil && !usable {
		err = runtime.ErrWarmGone
	}
	var moved hostDir
	if err == nil { // this call is now the only user of the container
		moved, err = c.r.dirs.assign(c.dir, o.AttemptID)
	}
	if err != nil {
		if first {
			c.r.warm.remove(b.attemptID) // from now on Reap may remove it too
		}
		return nil, fmt.Errorf("bind container %s: %w", short(c.id), err)
	}
	c.dir = moved
	c.assign(o, request)
	c.r.warm.bind(b.attemptID, o.AttemptID)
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

// claim reports whether the caller may bind the container; nobody can after this. first:
// there was no Bind or Remove before.
func (b *warmState) claim() (usable, first bool) {
	b.mu.Lock()
	first = !b.used
	usable = first && !b.isGone
	b.used = true
	b.mu.Unlock()
	b.markGone()
	return usable, first
}

// updateFence has the fence confirm the end of the lease if what it has confirmed is too
// old. Otherwise it sends the renewal without waiting for the answer.
func (c *attempt) updateFence(ctx context.Context) error {
	if c.r.cfg.Fence == nil {
		return nil
	}
	deadline := c.lease() - task.OuterFenceAhead
	if holds := c.r.cfg.Fence.Holds(c.id); deadline-holds <= fenceLag && holds-boottime() >= fencedFor {
		c.r.cfg.Fence.Renew(c.id, deadline)
		return nil
	}
	err := c.fence(ctx)
	if errors.Is(err, fence.ErrEnded) {
		return errors.Join(runtime.ErrWarmGone, err)
	}
	return err
}

// startWarm starts the program in a warm container. If it fails before init has the
// order, init never gets one.
func (c *attempt) startWarm(ctx context.Context) (phase, error) {
	l := c.warm.takeConn()
	if l == nil {
		return maybeRunning, runtime.ErrWarmGone
	}
	c.firstLease()
	c.countCPU() // init has needed some more since, for renewals of its lease
	err := c.updateFence(ctx)
	if err == nil {
		err = c.checkAllowed(ctx)
	}
	// Checked last: if init ends after this, the attempt has started.
	if err == nil && (!l.isAlive() || l.resume(ctx, initwire.Position{}, c.finalOrder(l)) != nil) {
		err = cmp.Or(context.Cause(ctx), runtime.ErrWarmGone)
	}
	if err != nil {
		c.setConnection(nil)
		l.close()
		return maybeRunning, err
	}
	return running, c.awaitProgram(ctx, l)
}
