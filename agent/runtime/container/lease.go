package container

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/fence"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

const (
	// noLease is how long a container may run if its start request has no lease.
	noLease = 365 * 24 * time.Hour
	// fenceTimeout is how long the fence may take to respond.
	fenceTimeout = 5 * time.Second
	// The lease of a warm container is renewed only in steps of 3 s, so the deadline that the fence has confirmed may
	// be older than the lease. The program starts without waiting for a new confirmation if two conditions hold: the
	// confirmed deadline lags by at most fenceLag, and it is at least fencedFor in the future.
	//
	// The fence then gets the renewal within a second. If the agent dies in that second, the older deadline stays in
	// force, and the agent's next process has less time to adopt the program.
	fenceLag  = 5 * time.Second
	fencedFor = 3 * time.Second
)

// Fence kills containers from outside when their lease is over. fence.Client implements it.
type Fence interface {
	Add(ctx context.Context, e fence.Entry) error
	Holds(id string) time.Duration
	Renew(id string, deadline time.Duration)
	Remove(ctx context.Context, id string) error
	Kill(ctx context.Context, id string) error
}

// lease holds the time until which a container may run, and keeps the fence informed of that time.
type lease struct {
	procs   *processes
	fence   Fence                // fence is nil if the node has no fence.
	current func() time.Duration // current is the attempt's runtime.StartRequest.Deadline, and may be nil.

	mu    sync.Mutex
	until time.Duration
}

// begin reads the current end of the lease. Later renewals arrive through extend.
func (l *lease) begin() {
	if l.current == nil {
		l.extend(fence.Boottime() + noLease)
	} else {
		l.extend(l.current())
	}
}

func (l *lease) end() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until
}

// extend moves the end of the lease to a later time, and reports whether the end has moved. It never shortens the
// lease.
func (l *lease) extend(end time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	later := end > l.until
	l.until = max(l.until, end)
	return later
}

// addToFence registers the container with the fence, and waits until the fence has confirmed the deadline.
func (l *lease) addToFence(ctx context.Context) error {
	if l.fence == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, fenceTimeout, errors.New("no response in time"))
	defer cancel()
	return l.fence.Add(ctx, fence.Entry{ID: l.procs.id(), Cgroup: l.procs.cgroup, Deadline: l.end() - task.OuterFenceAhead})
}

// renewFence sends the fence a new end of the lease without waiting for the response.
func (l *lease) renewFence(end time.Duration) {
	if l.fence != nil {
		l.fence.Renew(l.procs.id(), end-task.OuterFenceAhead)
	}
}

// updateFence sends the fence the current lease of a warm container that is about to start its program. It waits for a
// confirmation only if the deadline that the fence last confirmed is too old.
func (l *lease) updateFence(ctx context.Context) error {
	if l.fence == nil {
		return nil
	}
	end := l.end()
	if holds := l.fence.Holds(l.procs.id()); end-task.OuterFenceAhead-holds <= fenceLag && holds-fence.Boottime() >= fencedFor {
		l.renewFence(end)
		return nil
	}
	err := l.addToFence(ctx)
	if errors.Is(err, fence.ErrEnded) {
		return errors.Join(runtime.ErrWarmGone, err)
	}
	return err
}

// killByFence asks the fence to kill the container now, and reports whether no process is left.
func (l *lease) killByFence(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	return l.fence != nil && l.fence.Kill(ctx, l.procs.id()) == nil && cgroup.Empty(l.procs.cgroup)
}

// removeFromFence unregisters an ended container from the fence. A failure does no harm, because the fence then finds
// nothing to kill at the deadline.
func (l *lease) removeFromFence(ctx context.Context, log *slog.Logger) {
	if l.fence == nil || l.procs.cgroup == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	if err := l.fence.Remove(ctx, l.procs.id()); err != nil {
		log.Warn("could not remove an ended container from the fence", "container", l.procs.String(), "err", err)
	}
}
