package runner

import (
	"cmp"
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
	// createTimeout and startTimeout limit how long Docker may take to create and to start a container. Only a limited
	// number of containers start at once, so a start may first wait in a queue. That wait does not count towards
	// startTimeout, and has no timeout of its own. The attempt's lease and the watchdog for hanging starts (stallWatch)
	// still apply.
	createTimeout = time.Minute
	startTimeout  = time.Minute
	// slowImage is how long an attempt may wait for its image before the agent resumes removing old containers. The
	// agent postpones those removals while an attempt starts, because they would slow the start down. But an image that
	// takes longer may need the disk space that they free.
	slowImage = 250 * time.Millisecond
	// The first briefAttempts attempts of a task give up quickly if the registry sends no data. The problem may be
	// limited to one node, so a retry on another node may succeed. Later attempts wait longer.
	briefAttempts = 2
	// unpackRate is the lowest expected rate, in bytes per second, at which ecs-init unpacks a task's input files on a
	// busy disk.
	unpackRate = 8 << 20
)

var (
	errStartTime = errors.New("the engine did not start the container in time")
	errImageGone = errors.New("the image was removed between its pull and its use")
)

// launcher prepares a new attempt and starts its program. It gets the image, the input files and a container. Before
// each step, it checks that the attempt may continue.
type launcher struct {
	Assignment
	cfg              *Config
	log              *slog.Logger
	life             *lifetime
	hosts            *HostKeeper
	identity         *IdentityKeeper
	container        *container
	record           *recorder
	times            *timeline
	starts           *pendingStarts
	stall            *stallWatch
	downloads        *downloads
	held             *atomic.Pointer[runtime.Image] // held publishes the attempt's image to other goroutines.
	arrival          *files.Arrival
	sink             runtime.Sink
	resumeBackground func()
	// reserveMemory reserves the attempt's memory. Warm containers that no longer fit on the node are then removed.
	reserveMemory func()

	image        runtime.Image
	tar          files.Tar // tar holds the task's input files, if it has any.
	startTurn    func()    // startTurn starts the timer for startTimeout, once the start has left the runtime's queue.
	startPending bool      // startPending is true while l.starts counts this attempt as a start in progress.
}

// launch starts the program.
func (l *launcher) launch() error {
	if err := l.cfg.Datasets.Admit(l.Owner, l.Spec.Datasets); err != nil {
		return err
	}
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

// prepareContainer gets the task's image and input files. It then takes a warm container, or creates a new one.
func (l *launcher) prepareContainer() error {
	l.life.setMayStart(false) // The preparation is repeated if the image is removed in the meantime.
	if err := l.fetch(); err != nil {
		return err
	}
	if err := l.awaitFiles(); err != nil {
		return err
	}
	if err := l.keepPace(); err != nil {
		return err
	}
	l.life.setMayStart(true)
	if err := l.life.check(); err != nil {
		return err
	}
	if err := l.takeGPUs(); err != nil {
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

// keepPace waits until the rate limit of the task's batch, if any, lets the program start. It must be called before the
// container is created. The wait can take longer than a lease, and nothing renews a container's lease until the
// container is started.
func (l *launcher) keepPace() error {
	if l.AwaitTurn == nil {
		return nil
	}
	defer l.stall.pause()()
	l.resumeBackground()
	return l.AwaitTurn(l.life.work, l.ID)
}

// fetch pulls the task's image into l.image. Before and after the pull, it checks that the attempt may continue.
func (l *launcher) fetch() (err error) {
	if err := l.life.check(); err != nil {
		return err
	}
	if l.image, err = l.pull(); err != nil {
		return err
	}
	if err := l.agreeOnImage(); err != nil {
		return err
	}
	return l.life.check()
}

// agreeOnImage proposes l.image for the task's batch, if that has no pin yet. If an earlier proposal has named another
// image, it pulls that one into l.image.
func (l *launcher) agreeOnImage() (err error) {
	if l.ProposeImage == nil {
		return nil
	}
	resume := l.stall.pause()
	l.ImagePin, err = l.ProposeImage(l.life.work, l.ID, l.image.Pin())
	resume()
	if err != nil {
		return err
	}
	l.ProposeImage = nil
	if l.ImagePin == l.image.Pin() {
		l.image = l.hold(l.image)
		return nil
	}
	l.record.base.Digest = ""
	l.image, err = l.pull()
	return err
}

// hold publishes the attempt's image and returns it. All items of a batch report the same digest, although one node
// may have the image as a local one and another from the registry.
func (l *launcher) hold(image runtime.Image) runtime.Image {
	image.Digest = cmp.Or(l.ImagePin.String(), image.Digest)
	l.held.Store(&image)
	l.record.base.Digest = image.Digest
	return image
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
		Owner: l.Owner, Auth: l.Secrets.Auth, Task: l.ID.Task, Pin: l.ImagePin, Fresh: l.ProposeImage != nil,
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
	l.cfg.Health.ImageUsed(l.Spec.PinnedImage())
	return l.hold(image), nil
}

// request returns the request for creating the attempt's container. The request has the latest host allowlist and the
// latest secret headers, both of which can change during an attempt.
func (l *launcher) request() runtime.StartRequest {
	headers := l.hosts.give(&l.Spec)
	// The journal gets the latest allowlist too. Otherwise a restarted agent would go back to an older one.
	l.record.base.Spec = l.Spec
	return runtime.StartRequest{AttemptID: l.ID, CID: l.CID, Owner: l.Owner, Spec: l.Spec, SecretEnv: l.Secrets.Env,
		Headers: headers, Image: l.image, Identity: l.identity.give(), GPUs: l.record.base.GPUs,
		Tar: l.tar.Path, Output: l.sink, Deadline: l.life.deadline, CheckStart: l.checkStart}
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
			// The image was removed from the node after the pull, which is not the task's fault.
			return fmt.Errorf("create the container: %w", errImageGone)
		}
		return fmt.Errorf("create the container: %w", err)
	}
	l.container.take(handle)
	return nil
}

// start starts the program. It may first have to wait in the runtime's queue of container starts, and that wait does
// not count toward the timeout. The timeout is startTimeout plus the time allowed for unpacking the input files.
func (l *launcher) start() error {
	if err := l.life.check(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(l.stall.ctx)
	defer cancel(nil)
	hung := time.AfterFunc(startTimeout, func() { cancel(errStartTime) })
	defer hung.Stop()
	hung.Stop() // checkStart restarts the timer once the start has left the runtime's queue.
	l.startTurn = func() { hung.Reset(startTimeout + l.unpackTime()) }
	began := time.Now()
	// Begin to renew the container's lease now, because the lease could otherwise expire during a slow start.
	l.cfg.Lease.Bind(l.ID, l.container.handle.Renew)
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

// checkStart makes the final checks that the program may start, and records the start in the journal. The runtime calls
// it right before the program starts, which can be long after the start was requested.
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

// takeWarm takes a warm container for the attempt, if the pool has one. If the container turns out to be unusable,
// takeWarm returns false without an error, so that the caller creates a new one. Any error is a *runtime.Failure.
func (l *launcher) takeWarm() (taken bool, err error) {
	// A resumed sandbox runs from an image of its own saved files, which no other task will use. It skips the pool,
	// because asking for a warm container would make the pool prepare more of them for that image. A task
	// with GPUs skips it too, because a container gets its GPUs when it is created.
	if l.Spec.Stored.Saved && l.ID.Attempt > 1 || l.Spec.Resources.GPUs > 0 {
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
			// If the removal fails, the agent's periodic cleanup removes the container later.
			if err := ready.Remove(ctx); err != nil {
				l.log.Warn("could not remove a warm container", "err", err)
			}
		}
		l.times.Warm = "" // The attempt has not used a warm container after all.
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

// startCold starts the program in a new container. It is the fallback for an attempt that was given a warm container,
// if that container ended before the program could start.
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

// isFailure reports whether err is a *runtime.Failure, which means that the runtime's call has certainly failed. After
// any other error, such as a timeout, Docker may still have created or started the container.
func isFailure(err error) bool { return errors.As(err, new(*runtime.Failure)) }
