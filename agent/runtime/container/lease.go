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
	// noLease is how long a container may run whose start request has no lease.
	noLease = 365 * 24 * time.Hour
	// fenceTimeout is how long the fence may take to answer.
	fenceTimeout = 5 * time.Second
	// The fence gets lease renewals in steps of 3 s, so the deadline that it has confirmed for
	// a warm container may be older than the lease. The program starts without waiting for a
	// newer one if the confirmed deadline is at most fenceLag behind and at least fencedFor away.
	// The renewal follows within a second. If the agent dies in that second, its next process
	// has that much less time to adopt the program.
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

// lease is the time until which a container may run. It keeps the fence informed of that time.
type lease struct {
	procs   *processes
	fence   Fence                // nil: there is no fence
	current func() time.Duration // see runtime.StartRequest.Deadline; may be nil

	mu    sync.Mutex
	until time.Duration
}

// begin reads the current end of the lease. After that, extend moves it.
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

// extend moves the end of the lease, unless that would shorten it, and reports whether it did.
func (l *lease) extend(end time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	later := end > l.until
	l.until = max(l.until, end)
	return later
}

// addToFence returns when the fence has confirmed the end of the lease.
func (l *lease) addToFence(ctx context.Context) error {
	if l.fence == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, fenceTimeout, errors.New("no response in time"))
	defer cancel()
	return l.fence.Add(ctx, fence.Entry{ID: l.procs.id(), Cgroup: l.procs.cgroup, Deadline: l.end() - task.OuterFenceAhead})
}

// renewFence sends the fence a new end of the lease without waiting for the answer.
func (l *lease) renewFence(end time.Duration) {
	if l.fence != nil {
		l.fence.Renew(l.procs.id(), end-task.OuterFenceAhead)
	}
}

// updateFence is for a warm container that is about to start its program. It waits for the
// fence only if the deadline that the fence has confirmed is too old.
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

// removeFromFence is for a container that has ended. A failure does no harm, because the
// fence then finds nothing to kill at the deadline.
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
