package fetch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/outage"
	"ecs/internal/registry"
	"ecs/internal/task"
)

// engineStall is how long the engine's own pull may go without data before it is cancelled. The engine itself would
// wait forever.
const engineStall = 2 * outage.StalledFor

// EnginePull describes an image that the engine has to pull itself.
type EnginePull struct {
	// Target supplies the names of the image and its registry for error messages.
	Target registry.Target
	// Auth is nil for an anonymous pull.
	Auth *task.RegistryAuth
	// MaxBytes limits the total size of the compressed layers. A negative value means no limit.
	MaxBytes int64
}

// PullByEngine is like Fetch, but lets Docker Engine pull the image. It is for a registry that only the engine can
// reach.
//
// Unlike Fetch, it does not protect private layers. The engine reuses any layer that it already has, so one owner can
// run another owner's private layer.
func (f *Fetcher) PullByEngine(ctx context.Context, o Order, p EnginePull) (runtime.NodeImage, error) {
	o.Unpacked = false
	return f.share(ctx, o, func(ctx context.Context, job *Job) (runtime.NodeImage, int64, error) {
		return f.puller.fetch(ctx, o, job, p)
	})
}

// enginePuller lets Docker Engine pull images. Its methods are safe for concurrent use.
type enginePuller struct {
	limits
	cfg Config
}

func (e *enginePuller) fetch(ctx context.Context, o Order, job *Job, p EnginePull) (
	image runtime.NodeImage, fetched int64, _ error) {
	end, err := e.turns.take(ctx, o.Owner, job)
	if err != nil {
		return image, 0, err
	}
	defer end()
	endPull, err := e.cfg.Catalog.BeginPull(ctx, o.Query)
	if err != nil {
		return image, 0, err
	}

	began := time.Now()
	var done, total atomic.Int64
	job.meter.Store(new(func() (int64, int64) { return done.Load(), total.Load() }))
	err = e.space.run(ctx, o, fixed(0), func(ctx context.Context, expect func(total, written int64)) error {
		return e.pull(ctx, o.Name, p, func(arrived, size int64) {
			total.Store(size)
			done.Store(arrived)
			// For a while, the engine stores each layer both compressed and unpacked.
			expect(2*size, min(arrived, size))
		})
	})
	endPull(err == nil)
	if err != nil {
		return image, 0, err
	}
	image, err = e.cfg.Catalog.Find(ctx, o.Query)
	if err != nil {
		return image, 0, fmt.Errorf("find %s after its pull: %w", o.Name, err)
	}
	_, digest, _ := strings.Cut(o.Name, "@")
	e.cfg.Damage.Fetched(image.ID, o.Name, digest, began)
	return image, done.Load(), nil
}

// pull tries once to pull an image, and passes the engine's progress on.
func (e *enginePuller) pull(ctx context.Context, name string, p EnginePull, progress func(arrived, size int64)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watched := outage.Begin(ctx, outage.StalledFor, p.Target.Silent)
	defer watched.End()
	stall := time.AfterFunc(engineStall, func() { cancel(p.Target.Silent(engineStall)) })
	defer stall.Stop()

	err := e.cfg.Engine.Pull(ctx, name, p.Auth, func(arrived, size int64) {
		// Suspend the detection of a stalled pull during this callback. The function progress may wait for disk space,
		// and that delay is not the registry's fault.
		stall.Stop()
		defer stall.Reset(engineStall)
		watched.Received()
		defer watched.Await()
		if p.MaxBytes >= 0 && size > p.MaxBytes {
			cancel(p.Target.TooLarge(p.MaxBytes))
			return
		}
		progress(arrived, min(size, 1<<50))
	})
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return Reword(p.Target, err)
}

// Reword converts the error that the engine reports when it fails to get an image from a registry. A *runtime.Failure
// becomes a *registry.Error, and any other error is returned unchanged. A task therefore gets the same message whether
// the engine or the agent has contacted the registry.
func Reword(t registry.Target, err error) error {
	f, ok := errors.AsType[*runtime.Failure](err)
	if !ok {
		return err
	}
	switch {
	case f.Blame == task.BlameSource:
		return t.Down(f.Reason, f.Err)
	case f.Outcome == task.ImageDenied:
		return t.Denied(f.Err)
	case f.Outcome == task.ImageNotFound:
		return t.NotFound(f.Err)
	case f.Outcome == task.ImageInvalid:
		invalid := t.Invalid(f.Reason, f.Err)
		// The engine's error does not tell whether the image itself is broken or only this download was corrupted. So
		// assume that a later pull may work.
		invalid.Repairable = true
		return invalid
	}
	return t.Unavailable(f.Reason, f.Err)
}
