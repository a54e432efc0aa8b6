package container

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
	"ecs/internal/wait"
)

const (
	// killTimeout is how long ecs-init may take to kill the program and send the remaining output. After that, the
	// agent kills the whole container. ecs-init can be slow, because it shares the program's CPU time.
	killTimeout = 3 * time.Second
	// exitNoticeTimeout is how long Remove waits for the backend to notice that a container has ended, which normally
	// takes 50 ms. After the timeout, Remove removes the container anyway.
	exitNoticeTimeout = 5 * time.Second
)

// Kill implements runtime.Container.
func (c *container) Kill(ctx context.Context) error {
	if c.markKilled() == refused {
		if c.warm != nil && c.procs.cgroup != "" {
			return c.killContainer(ctx) // the init of a warm container runs already
		}
		return nil
	}
	if wait.Signal(ctx, c.startDone) != nil {
		return fmt.Errorf("kill container %s: its start is under way: %w", c.procs, ctx.Err())
	}
	switch c.phase() {
	case refused:
		return nil
	case initMayRun:
		if c.procs.cgroup == "" {
			return c.Remove(ctx) // the container may still start, unless it is removed
		}
	}
	if err := c.killProgram(ctx); err != nil {
		return fmt.Errorf("kill container %s: %w", c.procs, err)
	}
	return nil
}

// markKilled marks the container as killed by the agent, prevents its start, and returns its phase.
func (c *container) markKilled() phase {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !wait.IsClosed(c.stopped) {
		close(c.stopped)
	}
	if c.mu.phase == created {
		c.mu.phase = refused
	}
	return c.mu.phase
}

// killProgram asks ecs-init to kill all other processes of a started container, and returns when they have ended. If
// ecs-init does not answer, killProgram kills the whole container.
func (c *container) killProgram(ctx context.Context) error {
	c.weight.raise()
	if l := c.link.conn.Load(); l != nil && l.send(initwire.Kill{}) == nil {
		_ = wait.Either(ctx, killTimeout, c.link.done, nil)
	}
	if wait.IsClosed(c.link.done) && c.link.report.lost == nil {
		return nil // init reports the exit only when no other process is left
	}
	return c.killContainer(ctx)
}

// killContainer kills every process of a started container, init included. It tries the
// fence first, then the cgroup, then the backend.
func (c *container) killContainer(ctx context.Context) error {
	if c.procs.cgroup == "" {
		return c.backend.Kill(ctx)
	}
	if c.lease.killByFence(ctx) {
		return nil
	}
	err := cgroup.Kill(ctx, c.procs.cgroup)
	if err == nil || ctx.Err() != nil {
		return err
	}
	// Killing the cgroup fails if the agent lacks permission, which can happen when it is not root. Ask the engine to
	// kill the container instead.
	if failed := c.backend.Kill(ctx); failed != nil {
		return errors.Join(err, failed)
	}
	return nil
}

// Remove implements runtime.Container.
func (c *container) Remove(ctx context.Context) error {
	if c.markKilled() == starting {
		if wait.Signal(ctx, c.startDone) != nil {
			return fmt.Errorf("remove container %s: its start is under way: %w", c.procs, ctx.Err())
		}
	}
	c.mu.Lock()
	removed := c.mu.removed
	c.mu.Unlock()
	if removed {
		return nil
	}
	if l := c.link.conn.Load(); l != nil && wait.IsClosed(c.link.done) && l.send(initwire.Done{}) == nil {
		// The Done message makes ecs-init exit. Wait until the engine has noticed the exit. Removing a container that
		// the engine believes to be running would cost one more call of the OCI runtime.
		c.weight.raise()
		_ = wait.Either(ctx, exitNoticeTimeout, c.judge.ended, nil)
	}
	err := c.backend.Remove(ctx)
	c.life.End(errRemoved)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.mu.removed = true
	c.mu.Unlock()
	c.lease.removeFromFence(ctx, c.log)
	if err := c.dir.Remove(); err != nil {
		return fmt.Errorf("remove the directory of container %s: %w", c.procs, err)
	}
	c.warm.untrack()
	return nil
}
