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
	"ecs/agent/runtime/dataset"
	"ecs/internal/task"
)

// phase says how far the start of a container has progressed.
type phase int

const (
	created phase = iota
	// starting means that Start is in progress.
	starting
	// running means that the agent has sent the start request to ecs-init, or has tried to. The program may have ended
	// since.
	running
	// refused means that the program was never started and never will be.
	refused
	// initMayRun means that the start has failed before ecs-init got the start request. The program does not run, but
	// ecs-init may be running or may still come up.
	initMayRun
)

var (
	errKilled  = errors.New("the container was killed before its start")
	errRemoved = errors.New("the container was removed")
)

// container implements runtime.Container. A container either belongs to one attempt, or is a warm container that still
// waits for an attempt.
type container struct {
	// HostFilter points to the same object as c.hosts. It is embedded so that container has the methods of the
	// interface runtime.HostFilter.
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
	// data is empty in a container that an earlier agent process has started.
	data dataset.Mounts
	// warm is nil unless the container was started as a warm container.
	warm        *warmState
	starts      *StartQueue
	startFailed func(error)
	// life is the context of the container's goroutines. It ends when Remove is called or when the Manager's own
	// lifetime ends.
	life *Lifetime
	// log adds the task ID and the attempt number to each message, once the container has been assigned to a task.
	log *slog.Logger

	// The following fields describe the task. The method assign sets them.

	// request tells ecs-init which program to start. It becomes nil once it has been sent.
	request *initwire.StartRequest
	// tar is the path of an archive to unpack in the container before the program starts, or empty.
	tar string
	// identity holds the task's first identity tokens. It is nil if the container gets none.
	identity task.IdentityFiles
	// checkStart may be nil. It is called right before the program starts, and an error from it prevents the start.
	checkStart func() error
	stopSignal syscall.Signal
	resources  task.Resources
	datasets   []task.DatasetMount
	// isSandbox is true if the task is a sandbox (task.Spec.Idle).
	isSandbox bool

	stopping  atomic.Bool   // stopping is true once Stop has been called.
	stopped   chan struct{} // stopped is closed by the first Kill or Remove.
	startDone chan struct{} // startDone is closed when Start has returned.

	mu struct {
		sync.Mutex
		phase   phase
		removed bool
	}
}

// assign sets the container up for the attempt that o describes. request is the message that will tell ecs-init to
// start the program. It is nil if the agent has restarted and is taking over a container whose program was already
// started.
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
	c.weight.own, c.weight.start, c.isSandbox =
		ownMilliCPU(o.Spec.Resources), StartMilliCPU(o.Spec.Resources), o.Spec.Idle
	c.link.assign(o, c.log)
	c.hosts.owner = o.Owner
	c.hosts.initial = allowlist.State{Version: o.Spec.HostsVersion, Allowed: o.Spec.AllowHosts,
		AddsHeaders: o.Spec.Authority != ""}
	c.hosts.headers = o.Headers
	c.identity = o.Identity
	c.resources = o.Spec.Resources
	c.datasets = o.Spec.Datasets
	c.limits.assign(o.Spec.Resources)
	c.helper.wanted, c.helper.isSandbox, c.helper.resources = o.Spec.Exec, o.Spec.Idle, o.Spec.Resources
}

// Renew implements runtime.Container.
func (c *container) Renew(end time.Duration) {
	// Send the new deadline to ecs-init and the fence, if it is later than the current one. Skip this for a warm
	// container that has been given a task but is still waiting for the call of Start. Start will soon send the
	// deadline to both, so sending it now would wake them needlessly.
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
	// If the container is frozen, thaw it. A frozen program could not use its grace period to shut down.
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
	call, err := c.helper.open(ctx)
	if err != nil || !c.isSandbox || len(c.datasets) == 0 {
		return call, err
	}
	return &dataCall{ReadWriteCloser: call, emptiedDataset: func() string { return c.emptiedDataset(ctx) }}, nil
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
