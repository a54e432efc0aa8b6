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

// phase is how far the start of a container has come.
type phase int

const (
	created      phase = iota
	starting           // Start is under way
	running            // init has the start request; the program may have ended since
	refused            // the program was never started and will not be
	maybeRunning       // init has no start request, but the container may run or start later
)

var (
	errKilled  = errors.New("the container was killed before its start")
	errRemoved = errors.New("the container was removed")
)

// container implements runtime.Container. It is the container of one attempt, or a warm container.
type container struct {
	runtime.HostFilter // the public side of hosts

	hosts       *hostFilter
	judge       *exitJudge
	backend     Backend
	procs       *processes
	limits      *allowance
	lease       *lease
	link        *link
	weight      *weight
	helper      *helperLink
	pause       *pause
	rest        rest
	dir         Dir
	warm        *warmState // nil unless it was started as a warm container
	starts      *StartQueue
	startFailed func(error)
	life        *Lifetime    // ends with Remove, or with the Manager's
	log         *slog.Logger // names the task and attempt, once the container has one

	// assign sets these fields.
	request    *initwire.StartRequest // nil once init has it
	tar        string                 // see runtime.StartRequest
	checkStart func() error           // see runtime.StartRequest
	stopSignal syscall.Signal
	resources  task.Resources
	idle       bool // see task.Spec

	stopping  atomic.Bool   // Stop was called
	stopped   chan struct{} // closed by the first Kill or Remove
	startDone chan struct{} // closed when Start has returned

	mu struct {
		sync.Mutex
		phase   phase
		removed bool
	}
}

// assign gives the container its attempt. request is nil if init has it already.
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
	// A warm container that was just bound gets the lease with its start request in a moment.
	// Sending it now would only wake more processes.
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
	c.pause.interrupt(runtime.ErrEnded) // the program needs its grace period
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
