package container

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/fence"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// pausedFile is the name of a marker file in a container's directory. The agent creates the file before it freezes
	// the container, and removes it after the thaw. After a restart, the agent can thus tell its own freeze from a
	// `docker pause`.
	pausedFile = "paused"
	// freezeTimeout is how long freezing a container may take. Freezing can be slow, because each process must first
	// finish its current system call.
	freezeTimeout = 30 * time.Second
	// pausedCallTimeout is how long a request to a paused container, such as one to run a command, waits for the pause
	// to end. It is shorter than the control node's timeout for the request. The control node therefore gets an error
	// instead of a timeout. The error says that nothing was done, so the control node can safely retry.
	pausedCallTimeout = 15 * time.Second
	// backlogCheckInterval is how often the agent checks its send buffer to a frozen ecs-init. Messages pile up there,
	// because ecs-init can't read them. If the buffer is more than half full, the pause ends with errBacklog.
	backlogCheckInterval = 250 * time.Millisecond
)

var (
	errFreezeTimeout = fmt.Errorf("%w: its processes could not be paused within %s: try again",
		runtime.ErrSaveLater, freezeTimeout)
	errBacklog = fmt.Errorf("%w: too many messages were waiting for the paused task: try again",
		runtime.ErrSaveLater)
	errResumed = fmt.Errorf("%w: its container was ended or resumed from outside", runtime.ErrSaveLater)
)

// pause tracks the period during which the agent keeps a container frozen. These periods never overlap: a second pause
// of the same container waits until the first has ended.
type pause struct {
	mu        sync.Mutex
	done      chan struct{} // done is closed when the pause ends. It is nil while there is no pause.
	cancel    context.CancelCauseFunc
	killAtEnd bool // killAtEnd means that the pause ends by killing the container instead of thawing it.
}

// setKillAtEnd arranges for the container to be killed instead of thawed when the current pause ends. It calls
// announceKill and returns true. The kill cannot happen until announceKill has returned.
//
// ctx must be the context of the pause. If ctx has already ended, setKillAtEnd returns false and the container is not
// killed.
func (p *pause) setKillAtEnd(ctx context.Context, announceKill func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.killAtEnd = ctx.Err() == nil; p.killAtEnd {
		announceKill()
	}
	return p.killAtEnd
}

func (p *pause) killsAtEnd() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.killAtEnd
}

// begin records that a pause of the container has begun. If another pause is in progress, begin first waits for it to
// end. It does not freeze the container itself. The callback "cancel" must abort the new pause, and is called if the
// pause is interrupted.
func (p *pause) begin(ctx context.Context, cancel context.CancelCauseFunc) error {
	for p.await(ctx) == nil {
		p.mu.Lock()
		free := p.done == nil
		if free {
			p.done, p.cancel = make(chan struct{}), cancel
		}
		p.mu.Unlock()
		if free {
			return nil
		}
	}
	return context.Cause(ctx)
}

func (p *pause) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.done)
	p.done = nil
}

func (p *pause) current() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.done
}

// await waits for the end of the current pause, if there is one.
func (p *pause) await(ctx context.Context) error {
	if done := p.current(); done != nil {
		return wait.Signal(ctx, done)
	}
	return nil
}

// admitCall delays a request to the container, such as one to run a command, until the container is not paused. It
// returns runtime.ErrPaused if the wait exceeds pausedCallTimeout, and runtime.ErrEnded if the pause ended by killing
// the container.
func (p *pause) admitCall(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, pausedCallTimeout, runtime.ErrPaused)
	defer cancel()
	if p.await(ctx) != nil {
		return context.Cause(ctx)
	}
	if p.killsAtEnd() {
		return runtime.ErrEnded
	}
	return nil
}

// interrupt cancels the current pause, if there is one. The pause ends soon afterwards, and fails with the given error.
func (p *pause) interrupt(why error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done != nil {
		p.cancel(why)
	}
}

// freezer freezes and thaws a container.
//
// ecs-init ends the program when the lease runs out. A freeze suspends ecs-init too, but does not make it miss lease
// renewals. The agent keeps sending renewals, and they queue up in the connection. They stay queued even if the agent
// is killed. After the thaw, ecs-init reads them before it checks the lease.
//
// The fence is not frozen, and gets its renewals as usual.
type freezer struct {
	procs    *processes
	lease    *lease
	link     *link
	helper   *helperLink
	pause    *pause
	life     *Lifetime
	stopping *atomic.Bool // stopping is true once the container's Stop has been called.
	dir      Dir
	log      *slog.Logger
	// beforeFreeze may be nil. It is called while the container still runs, but gets no further requests.
	beforeFreeze func(context.Context)
}

// newFreezer returns a freezer for c. Call it only after an attempt has been assigned to c, because the freezer keeps
// copies of c.dir and c.log, and the assignment changes both.
func newFreezer(c *container) freezer {
	return freezer{procs: c.procs, lease: c.lease, link: c.link, helper: c.helper, pause: c.pause, life: c.life,
		stopping: &c.stopping, dir: c.dir, log: c.log}
}

// whileFrozen runs do() while the container is frozen, and then thaws the container. If the context passed to do() ends
// early, the container is thawed at once, even though do() is still running. The returned error is then the context's
// cause.
func (f freezer) whileFrozen(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := f.pause.begin(ctx, cancel); err != nil {
		return err
	}
	frozen := make(chan struct{})
	var holding sync.WaitGroup
	defer holding.Wait()
	defer cancel(nil)
	holding.Go(func() {
		defer f.pause.end()
		f.keepFrozen(ctx, cancel, frozen)
	})
	err := wait.Signal(ctx, frozen)
	if err == nil {
		err = do(ctx)
		if why := f.checkFrozen(ctx); why != nil {
			cancel(why)
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// checkFrozen returns an error if the container is no longer frozen. ctx must be the context of the pause.
func (f freezer) checkFrozen(ctx context.Context) error {
	if ctx.Err() == nil && !cgroup.Frozen(f.procs.cgroup) {
		return errResumed
	}
	return context.Cause(ctx)
}

// keepFrozen freezes the container, and thaws it when ctx ends. It closes the given channel once the freeze has taken
// effect. If the container cannot be frozen or cannot stay frozen, keepFrozen calls fail(err), which must cancel ctx.
func (f freezer) keepFrozen(ctx context.Context, fail context.CancelCauseFunc, frozen chan<- struct{}) {
	l := f.link.conn.Load()
	switch {
	case f.stopping.Load(), f.pause.killsAtEnd(), f.life.Err() != nil:
		fail(runtime.ErrEnded)
		return
	case l == nil:
		fail(fmt.Errorf("%w: %w: try again", runtime.ErrSaveLater, errDisconnected))
		return
	case cgroup.Frozen(f.procs.cgroup):
		fail(fmt.Errorf("%w: %s", runtime.ErrCannotSave, paused))
		return
	}
	if f.beforeFreeze != nil {
		f.beforeFreeze(ctx)
	}
	limit, tooLong := f.maxDuration()
	defer time.AfterFunc(limit, func() { fail(tooLong) }).Stop()
	toInit := sendQueue{l.conn}
	defer toInit.widen()()
	if conn := f.helper.conn.Load(); conn != nil {
		// ecs-helper reads nothing while it is frozen. Enlarge the socket's send buffer, so that the writes that are in
		// progress can finish. If they blocked, the stream multiplexer (yamux) would fail them after a few seconds.
		defer sendQueue{conn}.widen()()
	}
	defer f.thaw()
	if err := f.freeze(ctx, toInit); err != nil {
		fail(err)
		return
	}
	close(frozen)
	for wait.Sleep(ctx, backlogCheckInterval) == nil {
		if toInit.isHalfFull() {
			fail(errBacklog)
		}
	}
}

// maxDuration returns the maximum duration of a pause that begins now. It also returns the error to report if the pause
// exceeds that duration.
func (f freezer) maxDuration() (time.Duration, error) {
	if f.procs.oldInit {
		limit := (f.lease.end() - task.FenceAhead - fence.Boottime()) / 2
		return limit, fmt.Errorf("%w: an earlier release of ECS has started the task, so it can be paused for only %s, which was not enough: delete files, or use a new task",
			runtime.ErrCannotSave, limit.Round(time.Second))
	}
	return initwire.LongestPause, fmt.Errorf("%w: copying them took more than %s: delete some", runtime.ErrCannotSave, initwire.LongestPause)
}

func (f freezer) freeze(ctx context.Context, toInit sendQueue) error {
	ctx, cancel := context.WithTimeout(ctx, freezeTimeout)
	defer cancel()
	// Wait until ecs-init has read its queued messages. Otherwise back-to-back pauses could keep ecs-init from ever
	// reading them.
	err := toInit.awaitEmpty(ctx)
	if err == nil {
		err = os.WriteFile(f.dir.pausedFile(), nil, 0o600)
	}
	if err == nil {
		err = cgroup.Freeze(ctx, f.procs.cgroup)
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errFreezeTimeout
	}
	return fmt.Errorf("%w: its node cannot pause it: %w", runtime.ErrCannotSave, err)
}

// thaw unfreezes a container that the agent has frozen, even if the agent has restarted since. In two cases it kills
// the container first:
//
//   - The pause was meant to end the container (see setKillAtEnd).
//   - The container's lease has ended during the freeze. Without the kill, the program would run for a moment before
//     ecs-init ends it.
func (f freezer) thaw() {
	if !f.dir.isPaused() {
		return
	}
	var err error
	if f.pause.killsAtEnd() || fence.Boottime() >= f.lease.end()-task.OuterFenceAhead {
		ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
		defer cancel()
		err = cgroup.Kill(ctx, f.procs.cgroup)
	}
	if err = errors.Join(err, cgroup.Thaw(f.procs.cgroup)); err == nil {
		err = os.RemoveAll(f.dir.pausedFile())
	}
	if err != nil {
		f.log.Error("could not resume a container that was paused to save its files", "container", f.procs.String(), "err", err)
	}
}

func (h Dir) pausedFile() string { return filepath.Join(h.Path, pausedFile) }

func (h Dir) isPaused() bool {
	_, err := os.Lstat(h.pausedFile())
	return err == nil
}
