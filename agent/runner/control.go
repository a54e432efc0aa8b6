package runner

import (
	"context"
	"log/slog"
	"time"

	"ecs/agent/files"
	"ecs/agent/runtime"
)

// Log returns the logger of the attempt.
func (r *Runner) Log() *slog.Logger { return r.log }

// Container returns the container once the program has been started, and nil before.
func (r *Runner) Container() runtime.Container {
	if live := r.live.Load(); live != nil {
		return *live
	}
	return nil
}

// Arrival returns where a caller sends the attempt's files, or nil if it expects none.
func (r *Runner) Arrival() *files.Arrival { return r.arrival }

// Abandon ends the attempt without a report. It does not block.
func (r *Runner) Abandon(why error) { r.life.abandon(why) }

// Abandoned returns why the attempt was abandoned, or nil.
func (r *Runner) Abandoned() error { return context.Cause(r.life.attempt) }

// Stop ends the attempt with an outcome. A running program gets its stop signal, and is killed
// after the grace period. A later call can only shorten that period.
func (r *Runner) Stop(why *Stopped, grace time.Duration) { r.life.askToEnd(why, grace) }

// EndForLeaving ends the attempt because the node leaves. There is no report, unless the
// program has ended and only its files are missing.
func (r *Runner) EndForLeaving() {
	switch cut := r.cancelCollect.Load(); {
	case cut != nil:
		(*cut)(errLeaving)
	case r.live.Load() == nil:
		r.life.abandon(errLeaving)
	default:
		r.life.askToEnd(errLeaving, min(LeaveGrace, r.assigned.Spec.Timeouts.AfterStop(0)))
	}
}
