package docker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/cgroup"
)

const (
	// killCall is longer than the engine waits for a killed process.
	killCall = 20 * time.Second
	// killTimeout is how long init may take to kill the program and send the rest of its
	// output, before the container is killed without it. Init shares the program's CPU
	// time.
	killTimeout = 3 * time.Second
)

// Kill implements runtime.Container.
func (c *attempt) Kill(ctx context.Context) error {
	switch c.markKilled() {
	case created, refused:
		if c.warm != nil && c.cgroup != "" {
			return c.killContainer(ctx) // its init
		}
		return nil
	}
	select {
	case <-c.startDone:
	case <-ctx.Done():
		return fmt.Errorf("kill container %s: its start is under way: %w", short(c.id), ctx.Err())
	}
	switch c.phase() {
	case refused:
		return nil
	case maybeRunning:
		if c.cgroup == "" {
			// It may still be started, but a removed container can't be.
			return c.Remove(ctx)
		}
	}
	if err := c.killProgram(ctx); err != nil {
		return fmt.Errorf("kill container %s: %w", short(c.id), err)
	}
	return nil
}

// markKilled marks the container as killed by the agent, prevents its start, and returns
// the phase it was in.
func (c *attempt) markKilled() phase {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.killed {
		c.mu.killed = true
		close(c.stopped)
	}
	if c.mu.phase == created {
		c.mu.phase = refused
	}
	return c.mu.phase
}

// killProgram has init kill every other process of a started container, and returns when
// they have ended. If init does not answer, it kills the container directly.
func (c *attempt) killProgram(ctx context.Context) error {
	if l := c.connection(); l != nil && l.send(initwire.Kill{}) == nil {
		patience := time.NewTimer(killTimeout)
		defer patience.Stop()
		select {
		case <-c.done:
		case <-patience.C:
		case <-ctx.Done():
		}
	}
	if c.isDone() && c.report.lost == nil {
		return nil // init reports its exit when no other process is left
	}
	return c.killContainer(ctx)
}

// killContainer kills every process of a started container, init included. It tries the
// fence first, then the cgroup, then the engine.
func (c *attempt) killContainer(ctx context.Context) error {
	if c.cgroup == "" {
		return c.backend().terminate(ctx)
	}
	if c.r.cfg.Fence != nil {
		soon, cancel := context.WithTimeout(ctx, killTimeout)
		defer cancel()
		if c.r.cfg.Fence.Kill(soon, c.id) == nil && cgroup.Empty(c.cgroup) {
			return nil
		}
	}
	err := cgroup.Kill(ctx, c.cgroup)
	if err == nil || ctx.Err() != nil {
		return err
	}
	// An agent that is not root has no permission to kill the cgroup. The kill still succeeds if the engine
	// ends the container.
	if failed := c.backend().terminate(ctx); failed != nil {
		return errors.Join(err, failed)
	}
	return nil
}

// terminate has the engine kill the container, until the engine reports that it does not
// run.
func (c viaEngine) terminate(ctx context.Context) error {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := c.r.call(ctx, "kill", killCall, func(ctx context.Context) error {
			return c.r.client.ContainerKill(ctx, c.id, "KILL")
		})
		if errdefs.IsNotFound(err) {
			return nil
		}
		state, look := c.state(ctx)
		switch {
		case errdefs.IsNotFound(look):
			return nil
		case look != nil:
			return errors.Join(err, look)
		case !state.Running && !state.Restarting:
			return nil
		}
		if !sleep(ctx, pause) {
			return errors.Join(err, ctx.Err())
		}
	}
}
