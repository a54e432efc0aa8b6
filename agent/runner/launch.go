package runner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"ecs/agent/files"
	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/agent/warm"
)

const (
	// createTimeout and startTimeout limit one call to an engine that does not answer. Only the
	// lease limits how long a start waits in the runtime's queue.
	createTimeout = time.Minute
	startTimeout  = time.Minute
	// After slowImage, an attempt that waits for its image no longer holds up removals, which may free the room for it.
	slowImage = 250 * time.Millisecond
	// briefAttempts is how many attempts of a task give up quickly on a silent registry, which may be the fault of one
	// node. Later attempts wait longer.
	briefAttempts = 2
	// unpackRate is the lowest rate, in bytes per second, at which init unpacks files on a busy disk.
	unpackRate = 8 << 20
)

var (
	errStartTime = errors.New("the engine did not start the container in time")
	errImageGone = errors.New("the image was removed between its pull and its use")
)

// launcher takes a new attempt as far as the start of its program. It gets the image, the files
// and a container, and checks before each step that the attempt may continue.
type launcher struct {
	Assignment
	cfg              *Config
	log              *slog.Logger
	life             *lifetime
	hosts            *HostKeeper
	container        *container
	record           *recorder
	times            *timeline
	starts           *pendingStarts
	stall            *stallWatch
	downloads        *downloads
	held             *atomic.Pointer[runtime.Image] // see Runner.Image
	arrival          *files.Arrival
	sink             runtime.Sink
	resumeBackground func()
	reserveMemory    func() // makes warm containers give way to this attempt

	image        runtime.Image
	tar          string // the path of the task's files, if it has any
	startTurn    func() // is called when the engine begins the start
	startPending bool   // the attempt is counted in starts
}

// launch starts the program.
func (l *launcher) launch() error {
	err := l.prepareContainer()
	if errors.Is(err, errImageGone) {
		err = l.prepareContainer()
	}
	if err == nil {
		err = l.start()
	}
	if errors.Is(err, runtime.ErrWarmGone) {
		err = l.startCold()
	}
	return err
}

// prepareContainer gets the image, the files that the task waits for, and a warm container or
// a new one.
func (l *launcher) prepareContainer() error {
	if err := l.fetch(); err != nil {
		return err
	}
	if err := l.awaitFiles(); err != nil {
		return err
	}
	if err := l.keepPace(); err != nil {
		return err
	}
	taken, err := l.takeWarm()
	if err != nil {
		return fmt.Errorf("create the container: %w", err)
	}
	if taken {
		return nil
	}
	return l.create()
}

// keepPace waits for the attempt's turn, if its batch has a rate. That can take longer than a lease, so it comes
// before the container, whose lease is only renewed from its start on.
func (l *launcher) keepPace() error {
	if l.AwaitTurn == nil {
		return nil
	}
	defer l.stall.pause()()
	l.resumeBackground()
	if err := l.AwaitTurn(l.life.work, l.ID); err != nil {
		return err
	}
	return l.life.check()
}

// fetch gets the image.
func (l *launcher) fetch() (err error) {
	if err := l.life.check(); err != nil {
		return err
	}
	if l.image, err = l.pull(); err != nil {
		return err
	}
	return l.life.check()
}

// pull makes sure that the image is available and that the task may use it.
func (l *launcher) pull() (runtime.Image, error) {
	defer l.stall.pauseAndProbe(l.cfg.Health.TouchDisk)()
	defer time.AfterFunc(slowImage, l.resumeBackground).Stop()
	progress, end := l.downloads.track(l.ID)
	defer end()
	l.held.Store(nil)
	ctx := l.life.work
	if limit := l.Spec.Timeouts.Pull; limit > 0 {
		limited, cancel := context.WithTimeoutCause(ctx, limit, errPullTime)
		defer cancel()
		ctx = limited
	}
	began := time.Now()
	image, err := l.cfg.Images.Ensure(ctx, images.Request{
		Ref: l.Spec.PinnedImage(), Key: l.ImageKey, Pull: l.Spec.Pull, Shape: l.Spec.Shape(),
		Owner: l.Owner, Auth: l.Secrets.Auth, Task: l.ID.Task,
		IsRetry: l.ID.Attempt > 1, WaitLonger: l.ID.Attempt > briefAttempts, Progress: progress,
	})
	l.times.Image += time.Since(began)
	failure, known := errors.AsType[*runtime.Failure](err)
	isOutage := known && failure.Blame != "" && l.life.work.Err() == nil
	switch {
	case err != nil && ctx.Err() != nil && !isOutage:
		return image, context.Cause(ctx)
	case err != nil:
		return image, fmt.Errorf("get image %s: %w", l.Spec.Image, err)
	}
	l.held.Store(&image)
	l.record.base.Digest = image.Digest
	l.cfg.Health.ImageUsed(l.Spec.PinnedImage())
	return image, nil
}

// request returns the request for the attempt's container, with the newest list of hosts and the newest headers.
func (l *launcher) request() runtime.StartRequest {
	headers := l.hosts.give(&l.Spec)
	l.record.base.Spec = l.Spec // an adoption must not bring an older list back
	return runtime.StartRequest{AttemptID: l.ID, CID: l.CID, Owner: l.Owner, Spec: l.Spec, SecretEnv: l.Secrets.Env, Headers: headers, Image: l.image,
		Tar: l.tar, Output: l.sink, Deadline: l.life.deadline, CheckStart: l.checkStart}
}

// create makes a new container for the attempt.
func (l *launcher) create() error {
	began := time.Now()
	defer func() { l.times.Create += time.Since(began) }()
	ctx, cancel := context.WithTimeout(l.stall.ctx, createTimeout)
	defer cancel()
	handle, err := l.cfg.Runtime.Create(ctx, l.request())
	if err != nil {
		l.container.leftover = !isFailure(err)
		if errors.Is(err, runtime.ErrNoImage) {
			// This is not the task's fault: the image was removed meanwhile.
			return fmt.Errorf("create the container: %w", errImageGone)
		}
		return fmt.Errorf("create the container: %w", err)
	}
	l.container.take(handle)
	return nil
}

// start starts the program. The time limit counts from the moment when the engine begins the
// start.
func (l *launcher) start() error {
	if err := l.life.check(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(l.stall.ctx)
	defer cancel(nil)
	hung := time.AfterFunc(startTimeout, func() { cancel(errStartTime) })
	defer hung.Stop()
	hung.Stop() // started again when the engine begins the start
	l.startTurn = func() { hung.Reset(startTimeout + l.unpackTime()) }
	began := time.Now()
	l.cfg.Lease.Bind(l.ID, l.container.handle.Renew) // a start may take as long as a lease
	err := l.container.handle.Start(ctx)
	if l.startPending {
		l.startPending = false
		l.starts.leave()
	}
	l.times.Start = time.Since(began)
	if err == nil {
		l.times.startedAt = time.Now()
		return nil
	}
	if !isFailure(err) {
		l.container.state = startUnconfirmed
	}
	if context.Cause(ctx) == errStartTime {
		err = fmt.Errorf("%w: %w", errStartTime, err)
	}
	return fmt.Errorf("start the container: %w", err)
}

// checkStart is called right before the program starts, which can be long after the start
// was requested.
func (l *launcher) checkStart() error {
	if err := l.life.check(); err != nil {
		return err
	}
	if err := l.verifyFiles(); err != nil {
		return err
	}
	if err := l.starts.enter(l.life.work); err != nil {
		return err
	}
	l.startPending = true
	if err := l.record.begin(); err != nil {
		return err
	}
	if err := l.life.check(); err != nil {
		return err
	}
	l.startTurn()
	return l.stall.permit()
}

// takeWarm uses a warm container if the pool has one. If that fails, the attempt only
// loses some time. An error is a *runtime.Failure.
func (l *launcher) takeWarm() (taken bool, err error) {
	if l.Spec.Stored.Saved && l.ID.Attempt > 1 { // no other task will have the image of a resume, so it must not count as demand
		l.reserveMemory()
		return false, nil
	}
	ready, why := l.cfg.Warm.Take(&l.Spec, l.image.ID, l.Owner)
	l.reserveMemory()
	l.times.Warm = why
	if ready == nil {
		return false, nil
	}
	began := time.Now()
	defer func() { l.times.Create += time.Since(began) }()
	ctx, cancel := context.WithTimeout(l.stall.ctx, createTimeout)
	defer cancel()
	handle, err := ready.Bind(ctx, l.request())
	if f := new(runtime.Failure); errors.As(err, &f) && !errors.Is(err, runtime.ErrNoImage) {
		if !l.cfg.Warm.Return(ready, &l.Spec, l.image.ID) {
			if err := ready.Remove(ctx); err != nil { // the sweeper removes it later
				l.log.Warn("could not remove a warm container", "err", err)
			}
		}
		l.times.Warm = "" // none was used
		return false, f
	}
	if err != nil {
		l.cfg.Warm.Drop(ready)
		l.times.Warm = warm.Ended
		l.log.Debug("could not use a warm container", "err", err)
		return false, nil
	}
	l.container.take(handle)
	return true, nil
}

// startCold replaces a warm container that ended before the program was started.
func (l *launcher) startCold() error {
	l.stall.revoke()
	if err := l.life.check(); err != nil {
		return err
	}
	l.log.Info("the warm container ended before its task started")
	l.times.Warm = warm.Ended
	began := time.Now()
	err := l.container.remove(l.life.attempt)
	if err != nil {
		l.container.leftover = true
		l.log.Warn("could not remove a warm container", "err", err)
	}
	l.container.handle, l.container.state = nil, absent
	l.times.Create += time.Since(began)
	if err = l.create(); errors.Is(err, errImageGone) {
		if err = l.fetch(); err == nil {
			err = l.create()
		}
	}
	if err != nil {
		return err
	}
	return l.start()
}

// isFailure reports whether the runtime knows what became of the call that returned err.
func isFailure(err error) bool { return errors.As(err, new(*runtime.Failure)) }
