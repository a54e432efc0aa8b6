package agent

import (
	"context"
	"errors"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/warm"
)

// takeWarm uses a warm container if the pool has one. If that fails, the attempt only
// loses some time. An error is a *runtime.Failure.
func (r *runner) takeWarm() (taken bool, err error) {
	parked, why := r.warm.Take(&r.spec, r.image.ID)
	r.timings.Warm = why
	if parked == nil {
		return false, nil
	}
	began := time.Now()
	defer func() { r.timings.Create += time.Since(began) }()
	ctx, cancel := context.WithTimeout(r.life, createTimeout)
	defer cancel()
	container, err := parked.Bind(ctx, r.runtimeOrder())
	if f := new(runtime.Failure); errors.As(err, &f) && !errors.Is(err, runtime.ErrNoImage) {
		if !r.warm.Return(parked, &r.spec, r.image.ID) {
			if err := parked.Remove(ctx); err != nil { // the sweeper removes it later
				r.log.Warn("could not remove a warm container", "err", err)
			}
		}
		r.timings.Warm = "" // none was used
		return false, f
	}
	if err != nil {
		r.warm.Drop(parked)
		r.timings.Warm = warm.Ended
		r.log.Debug("could not use a warm container", "err", err)
		return false, nil
	}
	r.container = container
	return true, nil
}

// startCold replaces a warm container that ended before the program was started.
func (r *runner) startCold() error {
	if err := r.checkAllowed(); err != nil {
		return err
	}
	r.log.Info("the warm container ended before its task started")
	r.timings.Warm = warm.Ended
	began := time.Now()
	ctx, cancel := context.WithTimeout(r.life, removeTimeout)
	err := r.container.Remove(ctx)
	cancel()
	if err != nil {
		r.maybeLeft = true
		r.log.Warn("could not remove a warm container", "err", err)
	}
	r.maybeStarted = false
	r.timings.Create += time.Since(began)
	if err = r.create(); errors.Is(err, errImageGone) {
		if err = r.fetch(); err == nil {
			err = r.create()
		}
	}
	if err != nil {
		return err
	}
	return r.start()
}
