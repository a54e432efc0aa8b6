package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

// phase is how far the start of a container has come.
type phase int

const (
	created      phase = iota
	starting           // Start is under way
	running            // init has the order; the program may have ended since
	refused            // the program was never started and will not be
	maybeRunning       // init has no order, but the container may run or start later
)

var (
	errKilled  = errors.New("the container was killed before its start")
	errRemoved = errors.New("the container was removed")
)

// attempt is the container of one attempt, or a warm container.
type attempt struct {
	r          *Runtime
	log        *slog.Logger // with the task and attempt, once the container has one
	id         string       // changes only while Start is under way
	dir        hostDir
	nonce      string
	ulimits    bool // the task has limits of its own, which the engine may refuse
	gvisor     bool // it runs in gVisor
	sink       runtime.Sink
	request    *initwire.StartRequest // nil once init has it
	tar        string                 // runtime.Order.Tar
	argv0      string                 // the order's command and user; empty after an adoption
	user       string
	stopSignal syscall.Signal
	deadline   func() time.Duration
	checkStart func() error // runtime.Order.CheckStart
	// recreate makes the container again if the network of the first one was removed. Nil
	// if the container can't be replaced.
	recreate func(context.Context) (id string, err error)
	warm     *warmState  // nil unless it was started as a warm container
	direct   directState // zero if the engine starts it

	// life ends with Remove or when the Runtime is closed, and ends every goroutine of
	// this container. tasks counts them.
	life      context.Context
	finish    context.CancelCauseFunc
	tasks     sync.WaitGroup
	stopped   chan struct{} // closed by the first Kill or Remove
	startDone chan struct{} // closed when Start has returned; the next fields are set before

	cgroup    string        // the cgroup of its processes, or empty if unknown
	cpuBefore time.Duration // see countCPU
	input     *input
	exits     chan exitNote // how it ended according to the engine; one slot
	report    initReport

	mu struct {
		sync.Mutex
		phase   phase
		killed  bool // by the agent
		removed bool
		lease   time.Duration // the end of its lease
		conn    *initConn     // nil: not connected
		signals uint64        // sent by the agent, as a bit mask
	}

	started chan struct{} // closed when init reports the program's start, or with done
	done    chan struct{} // closed when init has reported everything, or can't any more
}

// initReport is what init has reported. Each field is written once, by follow, before
// started or done is closed.
type initReport struct {
	started *initwire.Started
	failed  *initwire.Failed
	exit    *initwire.Exit
	at      time.Duration // when the exit, or the loss of init, became known
	lost    error         // why init will report nothing more, or nil
	used    task.Usage    // when init was lost
	sink    error         // the sink's first error
}

func newAttempt(r *Runtime, id string, h hostDir) *attempt {
	c := &attempt{r: r, log: r.log, id: id, dir: h, exits: make(chan exitNote, 1),
		stopped: make(chan struct{}), startDone: make(chan struct{}), started: make(chan struct{}), done: make(chan struct{}),
		input: newInput(false, 0)}
	c.life, c.finish = context.WithCancelCause(r.life)
	return c
}

// assign gives the container an order, and thereby its attempt.
func (c *attempt) assign(o runtime.StartRequest, request *initwire.StartRequest) {
	c.sink, c.deadline, c.checkStart, c.request, c.tar = o.Output, o.Deadline, o.CheckStart, request, o.Tar
	if request != nil {
		c.stopSignal = syscall.Signal(request.StopSignal)
	}
	c.input = newInput(o.Spec.OpenStdin, int64(len(o.Spec.Stdin)))
	c.log = c.r.log.With("task", o.AttemptID.Task, "attempt", o.AttemptID.Attempt)
	if o.CID != "" {
		c.log = c.log.With("cid", o.CID)
	}
}

// spawn runs a goroutine that ends with c.life.
func (c *attempt) spawn(do func()) {
	c.tasks.Add(1)
	c.r.tasks.Go(func() {
		defer c.tasks.Done()
		do()
	})
}

// firstLease reads the current end of the lease from the order. After that, Renew extends
// it.
func (c *attempt) firstLease() {
	end := boottime() + noLease
	if c.deadline != nil {
		end = c.deadline()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.lease = max(c.mu.lease, end)
}

// lease returns the end of the lease.
func (c *attempt) lease() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.lease
}

// Renew implements runtime.Container.
func (c *attempt) Renew(end time.Duration) {
	c.mu.Lock()
	later := end > c.mu.lease
	if later {
		c.mu.lease = end
	}
	l := c.mu.conn
	// A warm container that is bound gets the lease with its order in a moment. Sending
	// it now would only wake more processes.
	begins := c.mu.phase == created && c.warm.isBound()
	c.mu.Unlock()
	if !later || begins {
		return
	}
	if l != nil {
		l.renew(end - task.FenceAhead)
	}
	if c.r.cfg.Fence != nil {
		c.r.cfg.Fence.Renew(c.id, end-task.OuterFenceAhead)
	}
}

// Resize implements runtime.Container.
func (c *attempt) Resize(_ context.Context, rows, cols uint16) error {
	return c.sendToInit(initwire.Resize{Rows: rows, Cols: cols})
}

// Stop implements runtime.Container.
func (c *attempt) Stop(ctx context.Context) error { return c.Signal(ctx, c.stopSignal) }

// Signal implements runtime.Container.
func (c *attempt) Signal(_ context.Context, signal syscall.Signal) error {
	if signal <= 0 || signal > 64 {
		return fmt.Errorf("signal the program: %w", unix.EINVAL)
	}
	c.mu.Lock()
	c.mu.signals |= 1 << (signal - 1)
	c.mu.Unlock()
	return c.sendToInit(initwire.Signal{Number: int(signal)})
}

// sendToInit sends a message to init. If the program has ended, it does nothing.
func (c *attempt) sendToInit(m initwire.Message) error {
	if c.isDone() {
		return nil
	}
	l := c.connection()
	if l == nil {
		return fmt.Errorf("container %s: %w", short(c.id), errDisconnected)
	}
	if err := l.send(m); err != nil && !c.isDone() {
		return fmt.Errorf("container %s: %w", short(c.id), err)
	}
	return nil
}

func (c *attempt) connection() *initConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.conn
}

func (c *attempt) setConnection(l *initConn) {
	if l == nil {
		c.input.detach()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.conn = l
}

func (c *attempt) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

func (c *attempt) phase() phase {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.phase
}

func (c *attempt) killedByUs() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.killed
}

func (c *attempt) sentByUs(signal int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return signal > 0 && signal <= 64 && c.mu.signals&(1<<(signal-1)) != 0
}

// Remove implements runtime.Container.
func (c *attempt) Remove(ctx context.Context) error {
	if c.markKilled() == starting {
		select {
		case <-c.startDone:
		case <-ctx.Done():
			return fmt.Errorf("remove container %s: its start is under way: %w", short(c.id), ctx.Err())
		}
	}
	c.mu.Lock()
	removed := c.mu.removed
	c.mu.Unlock()
	if removed {
		return nil
	}
	if l := c.connection(); l != nil && c.isDone() && l.send(initwire.Done{}) == nil {
		c.awaitExitNotice(ctx)
	}
	err := c.backend().destroy(ctx)
	c.finish(errRemoved) // ends all goroutines of the container
	c.tasks.Wait()
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.mu.removed = true
	c.mu.Unlock()
	c.unfence(ctx)
	if err := c.dir.remove(); err != nil {
		return fmt.Errorf("remove the directory of container %s: %w", short(c.id), err)
	}
	if c.warm != nil {
		c.r.warm.remove(c.warm.attemptID)
	}
	return nil
}

// awaitExitNotice waits until the engine has noticed that the container has ended (its
// init exits by itself). To remove a container that it believes running, the engine calls
// the OCI runtime once more.
func (c *attempt) awaitExitNotice(ctx context.Context) {
	patience := time.NewTimer(exitNoticeTimeout)
	defer patience.Stop()
	select {
	case n := <-c.exits:
		c.exits <- n
	case <-patience.C:
	case <-ctx.Done():
	}
}

// unfence removes a container that is gone from the fence. If that fails, the fence finds
// nothing to kill at the deadline.
func (c *attempt) unfence(ctx context.Context) {
	if c.r.cfg.Fence == nil || c.cgroup == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	if err := c.r.cfg.Fence.Remove(ctx, c.id); err != nil {
		c.log.Warn("could not remove an ended container from the fence", "container", short(c.id), "err", err)
	}
}
