package container

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/allowlist"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/dataset"
	"ecs/agent/runtime/fence"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// initTimeout is how long the ecs-init of a started container may take to connect to the agent.
const initTimeout = 30 * time.Second

// Start implements runtime.Container.
func (c *container) Start(ctx context.Context) error {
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
		return fmt.Errorf("start container %s: it was started before", c.procs)
	}
	after, err := c.start(ctx)
	c.mu.Lock()
	c.mu.phase = after
	c.mu.Unlock()
	close(c.startDone)
	if err != nil {
		return fmt.Errorf("start container %s: %w", c.procs, err)
	}
	return nil
}

// start starts the container, and then its program. The program must not outlive its lease, so it starts only after
// both ecs-init and the fence are ready to enforce the lease.
func (c *container) start(ctx context.Context) (phase, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.life.Go(func() {
		select {
		case <-c.stopped:
			cancel(errKilled)
		case <-c.life.Done():
			cancel(context.Cause(c.life))
		case <-ctx.Done():
		}
	})
	if c.warm != nil {
		return c.startWarm(ctx)
	}
	l, after, err := c.startInit(ctx)
	if err != nil {
		return after, err
	}
	if err := c.prepareProgram(ctx); err != nil {
		l.conn.Close()
		return initMayRun, runtime.NotStarted{Err: err}
	}
	if err := l.begin(ctx, initwire.Position{}, c.finalRequest(l)); err != nil {
		l.close()
		// The program cannot start, because ecs-init has received at most a part of the start request. Return "running"
		// anyway: that value means only that the agent has tried to send the request.
		return running, runtime.NotStarted{Err: err}
	}
	return running, c.awaitProgram(ctx, l)
}

// startInit starts the container without the task's program, writes the container's record, and registers the container
// with the fence. It returns the connection to ecs-init, which then waits for a start request.
func (c *container) startInit(ctx context.Context) (*initConn, phase, error) {
	listener, err := listenForInit(c.dir.Path)
	if err != nil {
		return nil, refused, err
	}
	var l *initConn
	mayRun, err := c.launch(ctx)
	if err == nil {
		l, err = c.awaitInit(ctx, listener)
	} else if mayRun && context.Cause(ctx) == errKilled && !errors.Is(err, errKilled) {
		err = errors.Join(err, errKilled)
	}
	listener.close() // ecs-init connects only once during the start, so the listener is no longer needed.
	if err != nil && ctx.Err() == nil {
		c.startFailed(err)
	}
	if !mayRun {
		return nil, refused, err
	}
	if err == nil {
		if err = c.recordAndFence(ctx); err == nil {
			err = c.hosts.openSockets(ctx, allowlist.Open)
		}
		if err != nil {
			l.conn.Close()
		}
	}
	return l, initMayRun, err
}

// awaitInit waits for ecs-init to connect to the agent. If the container exits first, the returned error includes the
// container's exit code.
func (c *container) awaitInit(ctx context.Context, listener *initListener) (*initConn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, initTimeout, ErrSilentInit)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	c.life.Go(func() {
		c.judge.watch(c.life)
		if c.life.Err() == nil {
			// This aborts the accept call below. It has no effect if ecs-init has already connected.
			fail(fmt.Errorf("its init has ended: %w", c.judge.end))
		}
	})
	l, pid, err := listener.accept(ctx, c.procs)
	if err != nil {
		return nil, fmt.Errorf("wait for the container's init: %w", err)
	}
	if err := c.procs.findCgroup(pid); err != nil && c.lease.fence != nil {
		l.conn.Close()
		return nil, fmt.Errorf("the fence can't end the container: %w", err)
	}
	return l, nil
}

// recordAndFence writes the container's record, which the agent needs after a restart. It then registers the container
// with the fence.
func (c *container) recordAndFence(ctx context.Context) error {
	if err := c.procs.findDataMounts(c.data.Binds); err != nil {
		return blameDatasets(ctx, err, c.data)
	}
	if name := c.emptiedDataset(ctx); name != "" { // It was deleted or unmounted after its last check.
		return dataset.Unavailable(name)
	}
	c.procs.countCPU()
	c.procs.startWeight = cgroup.Weight(c.procs.cgroup)
	c.lease.begin()
	if err := c.dir.write(c.procs.record()); err != nil {
		return err
	}
	return c.lease.addToFence(ctx)
}

// prepareProgram does the last steps before the program starts:
//
//  1. It checks that the program may still start, because starting the container may have taken a long time.
//  2. It provides the input files, identity tokens and ecs-helper, and restores the hard links of a sandbox's saved
//     files.
//  3. It starts the allowlist proxy.
//  4. It resets the CPU weight, which was raised to speed up the container's start.
func (c *container) prepareProgram(ctx context.Context) error {
	if c.checkStart != nil {
		if err := c.checkStart(); err != nil {
			return err
		}
	}
	if c.tar != "" {
		if err := c.dir.linkTar(c.tar); err != nil {
			return err
		}
	}
	if c.isSandbox {
		if err := c.restoreFiles(ctx); err != nil {
			return err
		}
	}
	if err := c.helper.provide(c.request.Helper, c.log); err != nil {
		return err
	}
	if len(c.identity) > 0 {
		if err := c.dir.writeIdentity(c.identity); err != nil {
			return err
		}
	}
	c.hosts.serve(c.dir)
	if err := c.hosts.prepareHeaders(c.dir); err != nil {
		return err
	}
	if err := c.weight.lower(); err != nil {
		return err
	}
	if c.isSandbox {
		c.weight.boost()
	}
	return context.Cause(ctx)
}

// finalRequest returns the start request for ecs-init, with the current end of the lease and the OOM score filled in.
// The score cannot be computed earlier, because it depends on the container's cgroup, which is known only once the
// container runs.
func (c *container) finalRequest(l *initConn) initwire.StartRequest {
	c.request.Lease = c.lease.end() - task.FenceAhead
	request := *c.request
	request.OOMScoreAdj = oomScore(c.resources, c.procs.sharedMemory())
	request.Lease -= l.behind
	return request
}

// awaitProgram waits until ecs-init reports that the program is running or could not be started. The start request must
// already have been sent.
func (c *container) awaitProgram(ctx context.Context, l *initConn) error {
	sentEnd := c.request.Lease
	c.request = nil // The request holds files and input, which may be large and can be freed now.
	c.link.conn.Store(l)
	c.link.input.attach(l)
	// If the lease was renewed after the start request was built, tell ecs-init the new expiry time.
	if end := c.lease.end() - task.FenceAhead; end > sentEnd {
		l.renew(end)
	}
	c.life.Go(func() { c.link.follow(l) })
	if wait.Signal(ctx, c.link.started) != nil {
		return context.Cause(ctx)
	}
	if c.tar != "" {
		// A failure is only logged, because the tar of input files is removed with the container anyway.
		if err := c.dir.removeTar(); err != nil {
			c.log.Warn("could not remove the files that were sent", "container", c.procs.String(), "err", err)
		}
	}
	if wait.IsClosed(c.link.done) && c.link.report.failed != nil {
		return failedError(*c.link.report.failed, c.judge.argv0, c.judge.user, c.procs.hadOOMKill())
	}
	return nil
}

// resumeAdopted takes the place of Start for a container that an earlier agent process has started. It registers the
// container with the fence and reconnects to ecs-init. It succeeds even if the container has already exited. Wait then
// returns whatever can still be found out about the exit.
func (c *container) resumeAdopted(ctx context.Context, from initwire.Position) error {
	c.lease.begin()
	// A failure to register with the fence does not matter if the container has already ended.
	err := c.lease.addToFence(ctx)
	if err != nil && !errors.Is(err, fence.ErrEnded) && (c.procs.cgroup == "" || !cgroup.Empty(c.procs.cgroup)) {
		return err
	}
	newFreezer(c).thaw()
	// The earlier agent process may have raised the CPU weight temporarily, so the weight is reset. The error is
	// ignored, because a wrong weight is better than a lost task.
	_ = c.weight.lower()
	c.life.Go(func() { c.judge.watch(c.life) })
	l, err := c.link.awaitAdoptedInit(ctx)
	if l == nil {
		return err
	}
	if !l.hello.Requested {
		l.conn.Close()
		if err := c.killContainer(ctx); err != nil {
			return fmt.Errorf("end a container whose program was never started: %w", err)
		}
		c.lease.removeFromFence(ctx, c.log)
		return runtime.ErrGone
	}
	if err := c.link.resume(l, from, from); err != nil {
		return err
	}
	c.life.Go(func() { c.link.follow(l) })
	c.helper.adopt(c.log)
	c.hosts.reopenSockets(ctx, c.log)
	return nil
}
