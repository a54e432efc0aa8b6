package docker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/containerd/errdefs"

	"ecs/agent/fence"
	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/direct"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// adoptWithin is how long a container's init may take to reconnect. It connects as soon
// as it sees the socket, and retries every second.
const adoptWithin = 10 * time.Second

// Adopt implements runtime.Runtime.
func (r *Runtime) Adopt(ctx context.Context, a runtime.Adoption) (runtime.Container, error) {
	c, err := r.find(ctx, a)
	if err == nil {
		err = c.resumeAdopted(ctx, initwire.Position{Stdout: a.Stdout, Stderr: a.Stderr})
		if err != nil {
			c.finish(err)
			c.tasks.Wait()
			if c.warm != nil {
				r.warm.remove(c.warm.attemptID) // the record names the attempt
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("adopt container %s: %w", containerName(a.AttemptID, a.Spec.Network), err)
	}
	return c, nil
}

// find looks up the attempt's record and checks that its container exists.
func (r *Runtime) find(ctx context.Context, a runtime.Adoption) (*attempt, error) {
	h, rec, err := r.dirs.find(a.AttemptID)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, runtime.ErrGone
	}
	if err != nil {
		return nil, fmt.Errorf("read its record: %w", err)
	}
	t, imageSignal, ok, err := r.identify(ctx, rec)
	if err != nil {
		return nil, err
	}
	if !ok || t != a.AttemptID && !isWarmAttemptID(t) {
		return nil, errors.Join(runtime.ErrGone, h.remove())
	}
	c := newAttempt(r, rec.Container, h)
	c.assign(runtime.StartRequest{AttemptID: a.AttemptID, Spec: a.Spec, Output: a.Output, Deadline: a.Deadline}, nil)
	c.nonce, c.cgroup, c.cpuBefore, c.gvisor = rec.Nonce, rec.Cgroup, rec.CPU, rec.GVisor
	c.stopSignal = stopSignal(a.Spec, imageSignal)
	if rec.Direct != "" {
		c.setDirect(directState{direct.At(rec.Direct), rec.Template, rec.StopSignal})
	}
	if isWarmAttemptID(t) { // the record binds it to the attempt
		c.warm = &warmState{attemptID: t}
		r.warm.bind(t, a.AttemptID)
	}
	c.mu.phase = running
	close(c.startDone)
	return c, nil
}

// identify returns the token with which the container of a record was made, and its image's stop signal. ok is
// false if this agent has no such container.
func (r *Runtime) identify(ctx context.Context, rec record) (t task.AttemptID, stopSignal string, ok bool, err error) {
	if rec.Direct != "" {
		if _, err := os.Stat(rec.Direct); !errors.Is(err, fs.ErrNotExist) {
			t, ok = attemptIDOfDir(rec.Container)
		}
		return t, rec.StopSignal, ok, nil
	}
	found, err := r.inspect(ctx, rec.Container)
	if errdefs.IsNotFound(err) {
		return t, "", false, nil
	}
	if err != nil || found.Config == nil || !r.owns(found.Config.Labels) {
		return t, "", false, err
	}
	t, ok = attemptIDOf(found.Config.Labels)
	return t, found.Config.StopSignal, ok, nil
}

// resumeAdopted reconnects to init and adds the attempt to the fence. If the container
// has ended without init reporting how, Wait returns what can still be found out.
func (c *attempt) resumeAdopted(ctx context.Context, from initwire.Position) error {
	c.firstLease()
	// If the container has ended, the fence has nothing left to end.
	if err := c.fence(ctx); err != nil && !errors.Is(err, fence.ErrEnded) && (c.cgroup == "" || !cgroup.Empty(c.cgroup)) {
		return err
	}
	c.spawn(c.backend().watch) // an engine that hangs must not delay the connection to init
	l, err := c.awaitAdoptedInit(ctx, from)
	switch {
	case errors.Is(err, errEnded):
		c.report.lost, c.report.at = err, boottime()
		c.input.close()
		close(c.done)
		close(c.started)
		return nil
	case err != nil:
		return err
	}
	if !l.hello.Ordered {
		l.conn.Close()
		if err := c.killContainer(ctx); err != nil {
			return fmt.Errorf("end a container whose program was never started: %w", err)
		}
		c.unfence(ctx)
		return runtime.ErrGone
	}
	if err := c.resumeConnection(l, from, from); err != nil {
		return err
	}
	c.spawn(func() { c.follow(l) })
	return nil
}

// awaitAdoptedInit waits until init reconnects or has ended.
func (c *attempt) awaitAdoptedInit(ctx context.Context, from initwire.Position) (*initConn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, adoptWithin, fmt.Errorf("its init did not reconnect within %s", adoptWithin))
	defer cancel()
	unwatch := context.AfterFunc(c.life, cancel)
	defer unwatch()
	d, err := c.dir.listen()
	if err != nil {
		return nil, err
	}
	defer d.close()
	for timeout := firstRedial; ; timeout = min(2*timeout, longestRedial) {
		short, cancel := context.WithTimeout(ctx, timeout)
		l, _, err := d.accept(short, c)
		cancel()
		switch {
		case err == nil:
			return l, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		}
		if err := c.lostCause(noLease); errors.Is(err, errEnded) {
			return nil, err
		}
		if err := d.l.SetDeadline(time.Time{}); err != nil {
			return nil, err
		}
	}
}
