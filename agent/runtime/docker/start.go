package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"ecs/agent/fence"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

const (
	// initTimeout is how long the init of a started container may take to connect.
	initTimeout = 30 * time.Second
	// fenceTimeout is how long the fence may take to answer.
	fenceTimeout = 5 * time.Second
	// noLease is how long an order without a lease may run.
	noLease = 365 * 24 * time.Hour
)

// Start implements runtime.Container.
func (c *attempt) Start(ctx context.Context) error {
	c.mu.Lock()
	before := c.mu.phase
	if before == created {
		c.mu.phase = starting
	}
	c.mu.Unlock()
	switch before {
	case created:
	case refused:
		return errKilled
	default:
		return fmt.Errorf("start container %s: it was started before", short(c.id))
	}
	after, err := c.start(ctx)
	c.mu.Lock()
	c.mu.phase = after
	c.mu.Unlock()
	close(c.startDone)
	if err != nil {
		return fmt.Errorf("start container %s: %w", short(c.id), err)
	}
	return nil
}

// start starts the container and then the program, once init and the fence can end it at
// the end of its lease.
func (c *attempt) start(ctx context.Context) (phase, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	unwatch := make(chan struct{})
	defer close(unwatch)
	c.spawn(func() {
		select {
		case <-c.stopped:
			cancel(errKilled)
		case <-c.life.Done():
			cancel(context.Cause(c.life))
		case <-unwatch:
		}
	})
	if c.warm != nil {
		return c.startWarm(ctx)
	}
	l, after, err := c.startInit(ctx, false)
	if err != nil {
		return after, err
	}
	c.countCPU()
	err = c.recordAndFence(ctx)
	if err == nil {
		err = c.checkAllowed(ctx)
	}
	if err != nil {
		l.conn.Close()
		return maybeRunning, err
	}
	if err := l.begin(ctx, initwire.Position{}, c.finalOrder(l)); err != nil {
		l.close()
		return running, err
	}
	return running, c.awaitProgram(ctx, l)
}

// startInit starts the container and returns the connection to its init. lowPriority: it
// is a warm container, and starts of attempts go first.
func (c *attempt) startInit(ctx context.Context, lowPriority bool) (*initConn, phase, error) {
	d, err := c.dir.listen()
	if err != nil {
		return nil, refused, err
	}
	defer d.close() // init needs no second connection
	after, err := c.startContainer(ctx, lowPriority)
	var l *initConn
	if err == nil {
		after = maybeRunning
		l, err = c.awaitInit(ctx, d)
	}
	if err != nil && ctx.Err() == nil {
		c.r.startProbe(err)
	}
	return l, after, err
}

// checkAllowed asks whether the program may still start, as the wait for the engine may
// have been long. Then it gives the container the files that were sent for the program.
func (c *attempt) checkAllowed(ctx context.Context) error {
	if c.checkStart != nil {
		if err := c.checkStart(); err != nil {
			return err
		}
	}
	if c.tar != "" {
		if err := c.dir.giveTar(c.tar); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// startContainer starts the container, in which init then waits for its
// order.
func (c *attempt) startContainer(ctx context.Context, lowPriority bool) (phase, error) {
	if err := c.r.starts.acquire(ctx, lowPriority); err != nil {
		return refused, err
	}
	defer c.r.starts.release()
	after, err := c.backend().launch(ctx)
	if after == refused && c.recreate != nil && networkGone(err) {
		c.log.Info("the network for tasks was removed, creating it again", "container", short(c.id))
		if err := c.recreateContainer(ctx); err != nil {
			return refused, err
		}
		after, err = c.backend().launch(ctx)
	}
	return after, err
}

func (c viaEngine) launch(ctx context.Context) (phase, error) {
	err := c.r.call(ctx, "start", longCall, func(ctx context.Context) error {
		return c.r.client.ContainerStart(ctx, c.id, container.StartOptions{})
	})
	switch {
	case err == nil:
		return maybeRunning, nil
	case isRefusal(err):
		return refused, startError(err, c.ulimits)
	}
	return maybeRunning, errors.Join(err, killedCause(ctx))
}

// killedCause returns errKilled if Kill ended a context of Start's.
func killedCause(ctx context.Context) error {
	if cause := context.Cause(ctx); errors.Is(cause, errKilled) {
		return cause
	}
	return nil
}

// recreateContainer replaces a container that was not started by one on a new network.
func (c *attempt) recreateContainer(ctx context.Context) error {
	if err := c.r.remove(ctx, c.id); err != nil {
		return err
	}
	if err := c.r.egress.forget(ctx); err != nil {
		return err
	}
	id, err := c.recreate(ctx)
	if err == nil {
		c.id = id
	}
	return err
}

// awaitInit waits for the container's init to connect. If the container ends first, the
// error has its exit code.
func (c *attempt) awaitInit(ctx context.Context, d *initListener) (*initConn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, initTimeout, errSilentInit)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	came := make(chan struct{})
	defer close(came)
	c.spawn(func() { // in parallel, so that it does not delay the start
		c.backend().watch()
		select {
		case n := <-c.exits:
			c.exits <- n
			fail(fmt.Errorf("its init has ended: %w", n))
		case <-came:
		case <-c.life.Done():
		}
	})
	l, pid, err := d.accept(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("wait for the container's init: %w", err)
	}
	c.cgroup, err = cgroup.Of(pid)
	if err == nil && !strings.Contains(c.cgroup, c.id) {
		// The process id was reused before its cgroup was read.
		c.cgroup, err = "", fmt.Errorf("pid %d is in %s", pid, c.cgroup)
	}
	if err != nil && c.r.cfg.Fence != nil {
		l.conn.Close()
		return nil, fmt.Errorf("the fence can't end the container: %w", err)
	}
	return l, nil
}

// recordAndFence writes the record for the agent's next process, and registers the
// container with the fence.
func (c *attempt) recordAndFence(ctx context.Context) error {
	c.firstLease()
	rec := record{Container: c.id, Nonce: c.nonce, Cgroup: c.cgroup, CPU: c.cpuBefore, GVisor: c.gvisor}
	if d := c.direct; d.Container != nil {
		rec.Direct, rec.Template, rec.StopSignal = d.Dir(), d.template, d.stopSignal
	}
	if err := c.dir.write(rec); err != nil {
		return err
	}
	return c.fence(ctx)
}

func (c *attempt) fence(ctx context.Context) error {
	if c.r.cfg.Fence == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, fenceTimeout, errors.New("no answer in time"))
	defer cancel()
	deadline := c.lease() - task.OuterFenceAhead
	return c.r.cfg.Fence.Add(ctx, fence.Entry{ID: c.id, Cgroup: c.cgroup, Deadline: deadline})
}

// finalOrder returns the order with the current lease.
func (c *attempt) finalOrder(l *initConn) initwire.StartRequest {
	c.request.Lease = c.lease() - task.FenceAhead
	request := *c.request
	request.Lease -= l.behind
	return request
}

// awaitProgram waits until init, which has its order, reports that the program runs or
// could not be started.
func (c *attempt) awaitProgram(ctx context.Context, l *initConn) error {
	told := c.request.Lease
	c.argv0, c.user = c.request.Argv[0], c.request.User
	c.request = nil // frees files and input, which may be large
	c.setConnection(l)
	c.input.attach(l)
	if end := c.lease() - task.FenceAhead; end > told { // renewed meanwhile
		l.renew(end)
	}
	c.spawn(func() { c.follow(l) })
	select {
	case <-c.started:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if c.tar != "" {
		if err := c.dir.dropTar(); err != nil { // it is removed with the container
			c.log.Warn("could not remove the files that were sent", "container", short(c.id), "err", err)
		}
	}
	if c.isDone() && c.report.failed != nil {
		return failedError(*c.report.failed, c.argv0, c.user, c.hadOOMKill())
	}
	return nil
}
