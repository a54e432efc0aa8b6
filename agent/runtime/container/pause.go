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
	// pausedFile exists in a container's directory while the agent may have frozen it. It tells the agent's next
	// process that this was not `docker pause`.
	pausedFile = "paused"
	// pauseWithin is how long a container may take to come to rest. A system call has to end first.
	pauseWithin = 30 * time.Second
	// callWait is how long a new call waits for the end of a pause. It is less than a control node waits for a
	// reply, so the caller learns that nothing has happened, and can try again.
	callWait = 15 * time.Second
	// backlogCheck is how often the messages that wait for a frozen init are measured.
	backlogCheck = 250 * time.Millisecond
)

var (
	errRestless = fmt.Errorf("%w: its processes could not be paused within %s: try again", runtime.ErrSaveLater, pauseWithin)
	errBacklog  = fmt.Errorf("%w: too many messages were waiting for the paused task: try again", runtime.ErrSaveLater)
	errResumed  = fmt.Errorf("%w: its container was ended or resumed from outside", runtime.ErrSaveLater)
)

// pause says whether the agent has frozen a container. There is one pause at a time.
type pause struct {
	mu     sync.Mutex
	over   chan struct{} // closed at the end of the pause; nil: there is none
	cancel context.CancelCauseFunc
	final  bool // the container is killed instead of thawed
}

// makeFinal makes the current pause the container's last, unless ctx, which is that of the pause, has ended. It calls
// ending before the container can be killed.
func (p *pause) makeFinal(ctx context.Context, ending func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.final = ctx.Err() == nil; p.final {
		ending()
	}
	return p.final
}

func (p *pause) isFinal() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.final
}

// begin waits for the end of other pauses. interrupt calls cancel from then on, until end.
func (p *pause) begin(ctx context.Context, cancel context.CancelCauseFunc) error {
	for p.await(ctx) == nil {
		p.mu.Lock()
		free := p.over == nil
		if free {
			p.over, p.cancel = make(chan struct{}), cancel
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
	close(p.over)
	p.over = nil
}

func (p *pause) current() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.over
}

// await waits for the end of the current pause, if there is one.
func (p *pause) await(ctx context.Context) error {
	if over := p.current(); over != nil {
		return wait.Signal(ctx, over)
	}
	return nil
}

// admitCall is like await, but returns runtime.ErrPaused after callWait, and runtime.ErrEnded after the last pause.
func (p *pause) admitCall(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, callWait, runtime.ErrPaused)
	defer cancel()
	if p.await(ctx) != nil {
		return context.Cause(ctx)
	}
	if p.isFinal() {
		return runtime.ErrEnded
	}
	return nil
}

// interrupt makes the current pause fail and end soon, if there is one.
func (p *pause) interrupt(why error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over != nil {
		p.cancel(why)
	}
}

// freezer freezes and thaws a container.
//
// Init is frozen too. Renewals of the lease are still sent, and wait in its connection, where it reads them before it
// acts on the end of its lease. That also works if the agent is killed. The fence gets its renewals as always.
type freezer struct {
	procs    *processes
	lease    *lease
	link     *link
	helper   *helperLink
	pause    *pause
	life     *Lifetime
	stopping *atomic.Bool // see container
	dir      Dir
	log      *slog.Logger
}

// newFreezer needs a container that has its attempt, because the directory and the logger change until then.
func newFreezer(c *container) freezer {
	return freezer{procs: c.procs, lease: c.lease, link: c.link, helper: c.helper, pause: c.pause, life: c.life,
		stopping: &c.stopping, dir: c.dir, log: c.log}
}

// during calls do while the container is frozen. It thaws the container as soon as the context of do ends, even
// if do is blocked, and then returns the cause.
func (f freezer) during(ctx context.Context, do func(context.Context) error) error {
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
		f.hold(ctx, cancel, frozen)
	})
	err := wait.Signal(ctx, frozen)
	if err == nil {
		err = do(ctx)
		if why := f.check(ctx); why != nil {
			cancel(why)
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// check returns an error if the container is no longer frozen. ctx is that of the pause.
func (f freezer) check(ctx context.Context) error {
	if ctx.Err() == nil && !cgroup.Frozen(f.procs.cgroup) {
		return errResumed
	}
	return context.Cause(ctx)
}

// hold freezes the container, closes frozen, and thaws it when ctx has ended. It ends ctx with fail if the
// container cannot stay frozen.
func (f freezer) hold(ctx context.Context, fail context.CancelCauseFunc, frozen chan<- struct{}) {
	l := f.link.conn.Load()
	switch {
	case f.stopping.Load(), f.pause.isFinal(), f.life.Err() != nil:
		fail(runtime.ErrEnded)
		return
	case l == nil:
		fail(fmt.Errorf("%w: %w: try again", runtime.ErrSaveLater, errDisconnected))
		return
	case cgroup.Frozen(f.procs.cgroup):
		fail(fmt.Errorf("%w: %s", runtime.ErrCannotSave, paused))
		return
	}
	limit, tooLong := f.limit()
	defer time.AfterFunc(limit, func() { fail(tooLong) }).Stop()
	toInit := sendQueue{l.conn}
	defer toInit.widen()()
	if conn := f.helper.conn.Load(); conn != nil {
		defer sendQueue{conn}.widen()() // for writes that have begun, which yamux would give up after some seconds
	}
	defer f.thaw()
	if err := f.freeze(ctx, toInit); err != nil {
		fail(err)
		return
	}
	close(frozen)
	for wait.Sleep(ctx, backlogCheck) == nil {
		if toInit.isHalfFull() {
			fail(errBacklog)
		}
	}
}

// limit returns how long the container may be frozen from now on, and the error for a pause that takes longer.
func (f freezer) limit() (time.Duration, error) {
	if f.procs.earlyInit {
		limit := (f.lease.end() - task.FenceAhead - fence.Boottime()) / 2
		return limit, fmt.Errorf("%w: an earlier release of ECS has started the task, so it can be paused for only %s, which was not enough: delete files, or use a new task",
			runtime.ErrCannotSave, limit.Round(time.Second))
	}
	return initwire.LongestPause, fmt.Errorf("%w: copying them took more than %s: delete some", runtime.ErrCannotSave, initwire.LongestPause)
}

func (f freezer) freeze(ctx context.Context, toInit sendQueue) error {
	ctx, cancel := context.WithTimeout(ctx, pauseWithin)
	defer cancel()
	err := toInit.awaitEmpty(ctx) // otherwise one pause after another could keep init from ever reading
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
		return errRestless
	}
	return fmt.Errorf("%w: its node cannot pause it: %w", runtime.ErrCannotSave, err)
}

// thaw undoes a freeze by this process or an earlier one. After the last pause it kills the container instead. It
// also does so if the lease has ended meanwhile, because the programs would run for a moment before init ends them.
func (f freezer) thaw() {
	if !f.dir.isPaused() {
		return
	}
	var err error
	if f.pause.isFinal() || fence.Boottime() >= f.lease.end()-task.OuterFenceAhead {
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
