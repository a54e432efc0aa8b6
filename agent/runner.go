package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"

	"ecs/agent/images"
	"ecs/agent/journal"
	"ecs/agent/runtime"
	"ecs/agent/spool"
	"ecs/agent/warm"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

const (
	// runningAfter is how long a program runs before the leader is told so. For a shorter
	// program that saves a log entry.
	runningAfter = 500 * time.Millisecond
	// createTimeout and startTimeout limit one call to an engine that does not answer.
	// The wait for a start's turn is only limited by the lease.
	createTimeout = time.Minute
	startTimeout  = time.Minute
	// drainTimeout is how long the runtime may take to report the end of a killed
	// program.
	drainTimeout = 10 * time.Second
	// limitSlack is how much later than init the runner kills a program at its run limit.
	limitSlack = time.Second
)

// order is one attempt as the leader assigned it.
type order struct {
	attemptID task.AttemptID
	spec      task.Spec
	secrets   task.Secrets
	cid       string
	owner     string
	trace     string // W3C traceparent, or empty
}

// services are shared by all runners.
type services struct {
	node       task.NodeID
	outputAddr string
	filesDir   string
	engine     runtime.Runtime
	images     Images
	warm       *warm.Pool
	spool      *spool.Spool
	journal    *journal.Journal
	lease      *lease
	reporter   *reporter
	health     *health
	removing   chan struct{} // one slot for each removal in progress
	collecting chan struct{} // one slot for each attempt that collects files
	starts     pendingStarts
	burst      burst
	log        *slog.Logger
	metrics    *metrics.Metrics
}

// runner handles one attempt, from its image to its removal. Its fields belong to the
// goroutine of run. abandon may be called by any goroutine, askToEnd and endForLeaving by the
// supervisor's.
type runner struct {
	*services
	order
	log *slog.Logger

	// base outlives the attempt and is used to end things. life ends when the attempt is
	// abandoned, work also when it is stopped.
	base    context.Context
	life    context.Context
	work    context.Context
	abandon context.CancelCauseFunc // ends it without a report
	stop    context.CancelCauseFunc // with a *stopped, or errLeaving
	// killAt is when a program that is being stopped is killed; nil: it is not. hastened has
	// one slot: killAt was set or is earlier than before.
	killAt   atomic.Pointer[time.Time]
	hastened chan struct{}

	image         runtime.Image
	arrival       *arrival // nil: the task does not wait for files
	tar           string   // path of the files that were sent; empty: none
	endPreemption func()   // lets the pool start warm containers again, and others be removed
	entry         *spool.Entry
	securing      sync.WaitGroup                    // calls of entry.Secure
	container     runtime.Container                 // nil until created
	live          atomic.Pointer[runtime.Container] // the same, once the program runs
	// cancelCollect cancels the collection of files; nil before it starts.
	cancelCollect atomic.Pointer[context.CancelCauseFunc]
	// left is the record of an earlier process; nil: the attempt is new.
	left *journal.Record
	// unadopted means that there may be a container that was not adopted yet.
	unadopted bool
	// begun is when the journal recorded that the program may start; zero: the journal
	// has no record of the attempt.
	begun     time.Time
	startTurn func() // called when the engine begins the start
	// startPending means that the attempt is counted in starts.
	startPending bool
	// maybeStarted means that the engine did not confirm the start, and may still start
	// the program.
	maybeStarted bool
	// confirmedEnd means that the engine has confirmed that nothing of the program runs.
	confirmedEnd bool
	removed      bool
	// confirmUntil is when the report no longer waits for that confirmation.
	confirmUntil time.Time
	// maybeLeft means that the engine may have a container for which there is no handle.
	maybeLeft bool
	// repeatable means that the container repeats the exit for a process that adopts it.
	repeatable bool

	digest    string
	startedAt time.Time
	endedAt   time.Time
	timings   task.Timings
}

// Limits of the task that an attempt has exceeded.
var (
	errPullTime = errors.New("the image was not available in time")
	errRunTime  = errors.New("the program exceeded its run limit")
)

var errStartTime = errors.New("the engine did not start the container in time")

var errImageGone = errors.New("the image was removed between its pull and its use")

func newRunner(k *services, base context.Context, o order) *runner {
	r := &runner{services: k, order: o, base: base, hastened: make(chan struct{}, 1),
		log: k.log.With("task", o.attemptID.Task, "attempt", o.attemptID.Attempt, "cid", o.cid, "owner", o.owner)}
	if id := telemetry.TraceID(o.trace); id != "" {
		r.log = r.log.With("trace", id)
	}
	r.life, r.abandon = context.WithCancelCause(base)
	r.work, r.stop = context.WithCancelCause(r.life)
	if o.spec.AwaitFiles {
		r.arrival = newArrival()
	}
	return r
}

// run runs the attempt. ended is called once when it is over: with the result that will
// be reported, or with nil if it was abandoned and has ended. After that, only the
// container's removal remains.
func (r *runner) run(ended func(*task.Result)) {
	defer r.abandon(nil) // frees the contexts
	defer r.securing.Wait()
	calm, started := r.warm.Preempt(), r.burst.enter()
	r.endPreemption = func() { calm(); started() }
	defer r.endPreemption()
	exit, err := r.execute()
	result := r.conclude(exit, err)
	ended(result)
	if result != nil {
		r.report(result)
	}
	r.clean(cmp.Or(exit.Usage.MemoryPeak, r.spec.Resources.Memory))
}

// execute runs the attempt until its program has ended or it can't continue. The error is
// a *stopped, errLeaving, an exceeded limit, a *runtime.Failure, the reason for an abandonment, or an
// error of the engine.
func (r *runner) execute() (runtime.Exit, error) {
	if r.left != nil {
		r.endPreemption()
		stdout, stderr := r.reopen()
		defer r.awaitReader()()
		if err := r.adopt(stdout, stderr); err != nil {
			return runtime.Exit{}, err
		}
		return r.wait()
	}
	r.entry = r.spool.Create(r.attemptID, r.spec.MaxOutput)
	defer r.awaitReader()()
	if err := r.launch(); err != nil {
		return runtime.Exit{}, err
	}
	return r.wait()
}

// launch starts the program.
func (r *runner) launch() error {
	defer r.dropFiles()
	err := r.prepareContainer()
	if errors.Is(err, errImageGone) {
		err = r.prepareContainer()
	}
	if err == nil {
		err = r.start()
	}
	if errors.Is(err, runtime.ErrWarmGone) {
		err = r.startCold()
	}
	return err
}

// checkAllowed is called before every step to check whether the attempt may continue.
func (r *runner) checkAllowed() error {
	if !r.lease.holds(r.attemptID) {
		r.abandon(errLapsed)
	}
	return context.Cause(r.work)
}

// checkStart is called right before the program starts, which can be long after the start
// was requested.
func (r *runner) checkStart() error {
	if err := r.checkAllowed(); err != nil {
		return err
	}
	if err := r.starts.enter(r.work); err != nil {
		return err
	}
	r.startPending = true
	r.begun = time.Now()
	if err := r.writeJournal(nil); err != nil {
		return err
	}
	if err := r.checkAllowed(); err != nil {
		return err
	}
	r.startTurn()
	return nil
}

// prepareContainer gets the image, the files that the task waits for, and a warm container or
// a new one.
func (r *runner) prepareContainer() error {
	if err := r.fetch(); err != nil {
		return err
	}
	if err := r.awaitFiles(); err != nil {
		return err
	}
	taken, err := r.takeWarm()
	if err != nil {
		return fmt.Errorf("create the container: %w", err)
	}
	if taken {
		return nil
	}
	return r.create()
}

// fetch gets the image.
func (r *runner) fetch() (err error) {
	if err := r.checkAllowed(); err != nil {
		return err
	}
	if r.image, err = r.pull(); err != nil {
		return err
	}
	return r.checkAllowed()
}

// runtimeOrder returns the order for the attempt's container.
func (r *runner) runtimeOrder() runtime.StartRequest {
	return runtime.StartRequest{AttemptID: r.attemptID, CID: r.cid, Spec: r.spec, SecretEnv: r.secrets.Env, Image: r.image,
		Tar: r.tar, Output: r.sink(), Deadline: r.deadline, CheckStart: r.checkStart}
}

// create makes a new container for the attempt.
func (r *runner) create() (err error) {
	began := time.Now()
	defer func() { r.timings.Create += time.Since(began) }()
	ctx, cancel := context.WithTimeout(r.life, createTimeout)
	defer cancel()
	r.container, err = r.engine.Create(ctx, r.runtimeOrder())
	if err != nil {
		r.container = nil
		var known *runtime.Failure
		r.maybeLeft = !errors.As(err, &known)
		if errors.Is(err, runtime.ErrNoImage) {
			// This is not the task's fault: the image was removed meanwhile.
			return fmt.Errorf("create the container: %w", errImageGone)
		}
		return fmt.Errorf("create the container: %w", err)
	}
	return nil
}

// pull makes sure that the image is available and that the task may use it.
func (r *runner) pull() (runtime.Image, error) {
	ctx := r.work
	if limit := r.spec.Timeouts.Pull; limit > 0 {
		limited, cancel := context.WithTimeoutCause(ctx, limit, errPullTime)
		defer cancel()
		ctx = limited
	}
	began := time.Now()
	image, err := r.images.Ensure(ctx, images.Request{Ref: r.spec.Image, Owner: r.owner, Auth: r.secrets.Auth, Pull: r.spec.Pull})
	r.timings.Image += time.Since(began)
	switch {
	case err != nil && ctx.Err() != nil:
		return image, context.Cause(ctx)
	case err != nil:
		return image, fmt.Errorf("get image %s: %w", r.spec.Image, err)
	}
	r.digest = image.Digest
	r.health.used(r.spec.Image)
	return image, nil
}

func (r *runner) start() error {
	if err := r.checkAllowed(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(r.life)
	defer cancel(nil)
	hung := time.AfterFunc(startTimeout, func() { cancel(errStartTime) })
	defer hung.Stop()
	hung.Stop() // started again when the engine begins the start
	r.startTurn = func() { hung.Reset(startTimeout + r.unpackTime()) }
	began := time.Now()
	r.lease.bind(r.attemptID, r.container.Renew) // a start may take as long as a lease
	err := r.container.Start(ctx)
	if r.startPending {
		r.startPending = false
		r.starts.leave()
	}
	r.timings.Start = time.Since(began)
	if err == nil {
		r.startedAt = time.Now()
		r.programRuns()
		return nil
	}
	var known *runtime.Failure
	r.maybeStarted = !errors.As(err, &known)
	if context.Cause(ctx) == errStartTime {
		err = fmt.Errorf("%w: %w", errStartTime, err)
	}
	return fmt.Errorf("start the container: %w", err)
}
