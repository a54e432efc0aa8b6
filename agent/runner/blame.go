package runner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/agent/images"
	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

// damageCheckTimeout limits the check of whether a failed task's image is damaged. After that time, the runner reports
// the failure without the check's result.
const damageCheckTimeout = 10 * time.Second

// notStartedError is the error of an attempt whose program has certainly not started, and never will.
type notStartedError struct {
	error
	blame task.Blame
}

func (u notStartedError) Unwrap() error { return u.error }

// diagnose decides whether the task or the node is to blame for a failed start. It returns err wrapped in a
// notStartedError, which carries the blame. It returns err unchanged if err is nil, if the program may have started, or
// if the attempt was stopped.
func (l *launcher) diagnose(err error) error {
	permitted := l.stall.end()
	ctx, cancel := context.WithTimeout(l.life.work, damageCheckTimeout)
	defer cancel()
	l.cfg.Damage.ObserveStart(ctx, l.image.ID, l.container.handle, err != nil)
	failure, known := errors.AsType[*runtime.Failure](err)
	switch {
	case err == nil, l.life.work.Err() != nil, permitted && !known && !errors.As(err, new(runtime.NotStarted)):
		return err
	case context.Cause(l.stall.ctx) == errStalled:
		return notStartedError{errStalled, task.BlameNode}
	case known && failure.Blame != "":
		return notStartedError{err, failure.Blame}
	case known && failure.Cause == runtime.InTask:
		return notStartedError{err, task.BlameTask}
	}
	switch condition := l.cfg.Damage.CheckAfterFailedStart(ctx, l.image.ID, resultOf(runtime.Exit{}, err).Reason); {
	case condition == damage.Damaged:
		return notStartedError{fmt.Errorf("%w: %s", images.ErrDamaged, resultOf(runtime.Exit{}, err).Reason),
			task.BlameNode}
	case condition == damage.Intact && known && failure.Cause == runtime.InTaskOrImage:
		// The cause lies in the task or in its image, and the node's copy of the image is intact. Another node would
		// therefore fail in the same way.
		return notStartedError{err, task.BlameTask}
	}
	return notStartedError{err, task.BlameNode}
}

// unlessDamaged returns result unchanged, unless a damaged image explains the program's failure. Damage is the node's
// fault, so the returned result then has the outcome task.Interrupted, which allows a retry.
//
// Any nonzero exit code starts a check of the image in the background, so that the node finds damage early.
// unlessDamaged waits for the check, and blames the damage, only for the exit codes 126 and 127. A shell or the dynamic
// loader exits with those codes if a file is missing.
func unlessDamaged(ctx context.Context, detector *damage.Detector, image runtime.Image, result *task.Result) *task.Result {
	if result.Outcome != task.Exited || result.ExitCode == 0 {
		return result
	}
	damaged := detector.CheckAfterFailedProgram(image.ID)
	ctx, cancel := context.WithTimeout(ctx, damageCheckTimeout)
	defer cancel()
	if code := result.ExitCode; (code == 126 || code == 127) && damaged(ctx) {
		return &task.Result{Outcome: task.Interrupted, Reason: fmt.Sprintf("the program exited with %d, and %s", code, images.ErrDamaged)}
	}
	return result
}
