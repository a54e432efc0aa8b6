package runner

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/collect"
	"ecs/agent/spool"
	"ecs/internal/shares"
	"ecs/internal/task"
)

const (
	// collectTimeout limits the collection of an attempt's files into the spool. Before the collection, the attempt
	// waits at most collectWait for a free slot. An upload to the object store needs no slot, and collectTimeout
	// applies to each piece of the upload separately.
	collectTimeout = 30 * time.Second
	collectWait    = 45 * time.Second
	// collectSlots is how many attempts of one owner may collect files at the same time. The number is limited because
	// collecting puts load on the engine and on the spool's disk.
	collectSlots = 4
)

var (
	errLeaving     = errors.New("the node is leaving")
	errCollectTurn = errors.New("the node was busy collecting the files of other tasks")
	errUnconfirmed = errors.New("the engine has not confirmed that the program ended")
)

// collection copies the files that a task has asked for out of its container, once the program has ended.
type collection struct {
	assigned  *Assignment
	collector collector
	log       *slog.Logger
	life      *lifetime
	container *container
	output    *output
	times     *timeline
	cancel    atomic.Pointer[context.CancelCauseFunc] // cancel is set once the collection has begun.
}

// collect stores the files that the task asked for. A failure to store them does not change the outcome of the attempt.
// collect returns nil if the attempt is abandoned meanwhile, or if the program never ran. upload is nil if the cluster
// has no object store.
//
// If another agent process adopts the attempt, that process collects the files again. It can do so because the
// container is kept until the leader has the result.
// exists until the leader has the result.
func (c *collection) collect(outcome task.Outcome, upload *storer) *task.Outputs {
	if len(c.assigned.Spec.Outputs) == 0 || c.container.handle == nil || c.times.startedAt.IsZero() || !isProgramEnd(outcome) {
		return nil
	}
	c.output.secure() // The output is saved first, because collecting may take a while.
	began := time.Now()
	kept, err := c.collectUntilStopped(upload)
	took := time.Since(began)
	c.times.addOutput()
	switch {
	case c.life.abandoned():
		return nil
	case err != nil:
		c.log.Warn("outputs are lost", "err", err, "took", took)
		return &task.Outputs{Lost: runtime.Reason(lostReason(err))}
	}
	c.log.Info("outputs collected", "bytes", kept.Bytes, "entries", kept.Entries, "truncated", kept.Truncated,
		"left out", kept.LeftOutCount, "missing", len(kept.Missing), "took", took)
	return &kept
}

// collectUntilStopped collects the files. If the node leaves or the task is stopped after the
// program has ended, only the files are lost.
func (c *collection) collectUntilStopped(upload *storer) (task.Outputs, error) {
	if c.container.state != ended {
		return task.Outputs{}, errUnconfirmed
	}
	within := c.life.attempt
	if c.life.work.Err() == nil {
		// A stop that arrives from now on ends the collection. An earlier stop has ended the program, and must not end
		// the collection too.
		within = c.life.work
	}
	ctx, cut := context.WithCancelCause(within)
	defer cut(nil)
	c.cancel.Store(&cut)
	if upload != nil {
		return upload.collect(ctx)
	}
	return c.collectToSpool(ctx, c.spoolLimits())
}

// spoolLimits returns the limits that apply to the task's files in a cluster without an object store.
func (c *collection) spoolLimits() collect.Limits {
	limits := collect.OutputLimits()
	limits.Bytes = min(limits.Bytes, c.assigned.Spec.OutputsLimit())
	return limits
}

func (c *collection) collectToSpool(ctx context.Context, limits collect.Limits) (task.Outputs, error) {
	return c.collector.collect(ctx, c.assigned.Owner, c.container.handle, c.assigned.Spec.Outputs, c.output.entry, limits)
}

// collectLeast is the fallback after a failed upload. It stores in the spool the files that a cluster without an object
// store would keep. Such a cluster would have collected the files by now, so a stop of the task does not cancel this
// collection. If the node leaves, the collection may continue for LeaveGrace.
func (c *collection) collectLeast() (task.Outputs, error) {
	ctx, cancel := afterGrace(c.life.attempt, c.life.staying, LeaveGrace)
	defer cancel()
	return c.collectToSpool(ctx, c.spoolLimits())
}

// collector limits how many attempts of a node collect files at the same time.
type collector struct{ slots *shares.Pool }

func newCollector() collector { return collector{shares.NewPool(2 * collectSlots)} }

// collect waits for a free slot, and then stores the files at the paths in the spool.
func (c collector) collect(ctx context.Context, owner string, from collect.Source, paths []string, entry *spool.Entry, limits collect.Limits) (task.Outputs, error) {
	if ctx.Err() != nil {
		return task.Outputs{}, context.Cause(ctx)
	}
	turn, stop := context.WithTimeoutCause(ctx, collectWait, errCollectTurn)
	defer stop()
	if c.slots.Await(turn, owner, 1) != nil {
		return task.Outputs{}, context.Cause(turn)
	}
	defer c.slots.Release(owner, 1)
	ctx, cancel := context.WithTimeoutCause(ctx, collectTimeout, collect.ErrTimeout)
	defer cancel()
	to, err := entry.Tar()
	if err != nil {
		return task.Outputs{}, err
	}
	kept, err := collect.Outputs(ctx, from, paths, to, limits)
	if err == nil {
		err = to.Keep()
	}
	if err != nil {
		to.Drop()
		return task.Outputs{}, err
	}
	return kept, nil
}

// lostReason returns the text that tells the task's caller why the files are lost. It passes on only known errors.
// Other errors may contain paths of this machine, so they are only logged.
func lostReason(err error) string {
	if stop, ok := errors.AsType[*Stopped](err); ok {
		return "the task was stopped before they were collected: " + stop.Reason
	}
	for _, known := range []error{errLeaving, collect.ErrTimeout, errCollectTurn, errUnconfirmed, collect.ErrSpoolFull} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "copying them failed on the node that ran the task; see the log of its agent"
}

// isProgramEnd reports whether the outcome is a final one that a program can have after it has run. Other outcomes may
// lead to another attempt.
func isProgramEnd(o task.Outcome) bool {
	switch o {
	case task.Exited, task.TimedOut, task.OOMKilled, task.Cancelled, task.DeadlineExceeded:
		return true
	}
	return false
}
