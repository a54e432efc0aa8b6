package agent

import (
	"context"
	"errors"
	"time"

	"ecs/agent/collect"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

const (
	// collectTimeout limits the collection of an attempt's files. It starts when the
	// collection does, for which the attempt waits at most collectWait.
	collectTimeout = 30 * time.Second
	collectWait    = 45 * time.Second
	// collectSlots is how many attempts collect files at the same time, which needs the
	// engine and the spool's disk.
	collectSlots = 4
)

var (
	errCollectTurn = errors.New("the node was busy collecting the files of other tasks")
	errUnconfirmed = errors.New("the engine has not confirmed that the program ended")
)

// collect stores the files that the task asked for. The outcome of the attempt does not
// depend on it. It returns nil if the attempt is abandoned meanwhile, or if the program
// never ran.
//
// If another process adopts the attempt, it collects the files again: the container
// exists until the leader has the result.
func (r *runner) collect(outcome task.Outcome) *task.Outputs {
	if len(r.spec.Outputs) == 0 || r.container == nil || r.startedAt.IsZero() || !isProgramEnd(outcome) {
		return nil
	}
	r.secure() // collecting may take some time
	began := time.Now()
	kept, err := r.collectInTurn()
	took := time.Since(began)
	if !r.endedAt.IsZero() {
		r.timings.Output += time.Since(r.endedAt)
		r.endedAt = time.Now()
	}
	switch {
	case r.life.Err() != nil:
		return nil
	case err != nil:
		r.log.Warn("outputs are lost", "err", err, "took", took)
		return &task.Outputs{Lost: runtime.Reason(lostReason(err))}
	}
	r.log.Info("outputs collected", "bytes", kept.Bytes, "entries", kept.Entries, "truncated", kept.Truncated,
		"left out", kept.LeftOutCount, "missing", len(kept.Missing), "took", took)
	return &kept
}

// collectInTurn limits the number of simultaneous collections to cap(collecting). If the
// node leaves or the task is stopped after the program has ended, only the files are
// lost.
func (r *runner) collectInTurn() (task.Outputs, error) {
	if !r.confirmedEnd || r.removed {
		return task.Outputs{}, errUnconfirmed
	}
	within := r.life
	if r.work.Err() == nil {
		within = r.work // else the stop has ended the program
	}
	ctx, cut := context.WithCancelCause(within)
	defer cut(nil)
	r.cancelCollect.Store(&cut)
	wait := time.NewTimer(collectWait)
	defer wait.Stop()
	select {
	case r.collecting <- struct{}{}:
	case <-wait.C:
		return task.Outputs{}, errCollectTurn
	case <-ctx.Done():
		return task.Outputs{}, context.Cause(ctx)
	}
	defer func() { <-r.collecting }()
	return r.collectOnce(ctx)
}

func (r *runner) collectOnce(ctx context.Context) (task.Outputs, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, collectTimeout, collect.ErrTime)
	defer cancel()
	to, err := r.entry.Tar()
	if err != nil {
		return task.Outputs{}, err
	}
	kept, err := collect.Run(ctx, r.container, r.spec.Outputs, to, collect.DefaultLimits())
	if err == nil {
		err = to.Keep()
	}
	if err != nil {
		to.Drop()
		return task.Outputs{}, err
	}
	return kept, nil
}

// lostReason returns the reason for the task's caller. Other errors contain paths of this
// machine, so they are only logged.
func lostReason(err error) string {
	var stop *stopped
	if errors.As(err, &stop) {
		return "the task was stopped before they were collected: " + stop.reason
	}
	for _, known := range []error{errLeaving, collect.ErrTime, errCollectTurn, errUnconfirmed, collect.ErrNoRoom} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "copying them failed on the node that ran the task; see the log of its agent"
}

// isProgramEnd reports whether the outcome is final because the program was run. Other
// outcomes may lead to another attempt.
func isProgramEnd(o task.Outcome) bool {
	switch o {
	case task.Exited, task.TimedOut, task.OOMKilled, task.Cancelled, task.DeadlineExceeded:
		return true
	}
	return false
}
