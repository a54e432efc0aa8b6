package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/allowlist"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

// phase says how far the start of a container has progressed.
type phase int

const (
	created      phase = iota
	starting           // Start is in progress.
	running            // Init has the start request. The program may have ended since then.
	refused            // The program was never started and never will be.
	maybeRunning       // Init has no start request, but the container may be running or may start later.
)

var (
	errKilled  = errors.New("the container was killed before its start")
	errRemoved = errors.New("the container was removed")
)

// container implements runtime.Container. It is the container of one attempt, or a warm container.
type container struct {
	// The embedded HostFilter is the same object as hosts, and exposes its exported methods.
	runtime.HostFilter

	hosts   *hostFilter
	judge   *exitJudge
	backend Backend
	procs   *processes
	limits  *allowance
	lease   *lease
	link    *link
	weight  *weight
	helper  *helperLink
	pause   *pause
	rest    rest
	dir     Dir
	// warm is nil unless the container was started as a warm container.
	warm        *warmState
	starts      *StartQueue
	startFailed func(error)
	// life ends when Remove is called or when the Manager's lifetime ends.
	life *Lifetime
	// log names the task and the attempt, once the container has an attempt.
	log *slog.Logger

	// The method assign sets the following fields.
	request    *initwire.StartRequest // request becomes nil once it has been sent to init.
	tar        string                 // tar is a copy of runtime.StartRequest.Tar.
	checkStart func() error           // checkStart is a copy of runtime.StartRequest.CheckStart.
	stopSignal syscall.Signal
	resources  task.Resources
	idle       bool // idle is true if the task has no program of its own (task.Spec.Idle).

	stopping  atomic.Bool   // stopping is true once Stop has been called.
	stopped   chan struct{} // stopped is closed by the first Kill or Remove.
	startDone chan struct{} // startDone is closed when Start has returned.

	mu struct {
		sync.Mutex
		phase   phase
		removed bool
	}
}

// assign binds the container to an attempt. request is nil if init already has its start request.
func (c *container) assign(o runtime.StartRequest, request *initwire.StartRequest) {
	c.lease.current, c.checkStart, c.request, c.tar = o.Deadline, o.CheckStart, request, o.Tar
	if request != nil {
		c.stopSignal, c.judge.argv0, c.judge.user = syscall.Signal(request.StopSignal), request.Argv[0], request.User
		c.judge.dropsArgs = dropsArguments(&o.Spec, request.Argv)
	}
	c.log = c.log.With("task", o.AttemptID.Task, "attempt", o.AttemptID.Attempt)
	if o.CID != "" {
		c.log = c.log.With("cid", o.CID)
	}
	c.weight.own, c.weight.start, c.idle = ownMilliCPU(o.Spec.Resources), StartMilliCPU(o.Spec.Resources), o.Spec.Idle
	c.link.assign(o, c.log)
	c.hosts.owner, c.hosts.initial = o.Owner, allowlist.State{Version: o.Spec.HostsVersion, Allowed: o.Spec.AllowHosts, AddsHeaders: o.Spec.Authority != ""}
	c.hosts.headers = o.Headers
	c.resources = o.Spec.Resources
	c.limits.assign(o.Spec.Resources)
	c.helper.wanted, c.helper.idle, c.helper.resources = o.Spec.Exec, o.Spec.Idle, o.Spec.Resources
}

// Renew implements runtime.Container.
func (c *container) Renew(end time.Duration) {
	// A warm container that was just bound to an attempt is about to get the lease with its start request. Sending the
	// lease now would only wake init and the fence once more.
	if !c.lease.extend(end) || c.phase() == created && c.warm.isBound() {
		return
	}
	if l := c.link.conn.Load(); l != nil {
		l.renew(end - task.FenceAhead)
	}
	c.lease.renewFence(end)
}

// Input implements runtime.Container.
func (c *container) Input(ctx context.Context, p []byte, eof bool) error {
	if err := c.pause.await(ctx); err != nil {
		return err
	}
	for {
		n, wait, err := c.link.input.put(p, eof)
		if err != nil || wait == nil {
			return err
		}
		p = p[n:]
		select {
		case <-wait:
		case <-c.link.done:
			return runtime.ErrNoInput
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Resize implements runtime.Container.
func (c *container) Resize(_ context.Context, rows, cols uint16) error {
	return c.link.send(initwire.Resize{Rows: rows, Cols: cols})
}

// Stop implements runtime.Container.
func (c *container) Stop(ctx context.Context) error {
	c.stopping.Store(true)
	// A frozen program could not use its grace period, so any pause has to end.
	c.pause.interrupt(runtime.ErrEnded)
	return c.Signal(ctx, c.stopSignal)
}

// Signal implements runtime.Container.
func (c *container) Signal(_ context.Context, signal syscall.Signal) error {
	if signal <= 0 || signal > 64 {
		return fmt.Errorf("signal the program: %w", unix.EINVAL)
	}
	c.judge.signals.Or(1 << (signal - 1))
	return c.link.send(initwire.Signal{Number: int(signal)})
}

// Written implements runtime.Container.
func (c *container) Written(ctx context.Context) (runtime.Written, error) {
	n, err := c.procs.written(ctx)
	if err != nil {
		return n, fmt.Errorf("count what container %s has written: %w", c.procs, err)
	}
	return n, nil
}

// LayerSize implements runtime.LayerSizer.
func (c *container) LayerSize(ctx context.Context) (runtime.Written, error) {
	return c.backend.LayerSize(ctx, "")
}

// Tunnel implements runtime.Tunneler.
func (c *container) Tunnel(ctx context.Context) (io.ReadWriteCloser, error) {
	if err := c.pause.admitCall(ctx); err != nil {
		return nil, err
	}
	c.weight.boost()
	return c.helper.open(ctx)
}

// CopyOut implements runtime.Container.
func (c *container) CopyOut(ctx context.Context, path string) (io.ReadCloser, error) {
	return c.backend.CopyOut(ctx, path)
}

func (c *container) phase() phase {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.phase
}
