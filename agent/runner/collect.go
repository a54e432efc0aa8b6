package runner

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/collect"
	"ecs/agent/spool"
	"ecs/internal/shares"
	"ecs/internal/task"
)

const (
	// collectTimeout is the timeout for copying an attempt's result files out of its container. For a copy to the
	// node's disk, it applies to the whole copy. An upload to the object store may take longer, and times out only if
	// the container sends no data for this long.
	collectTimeout = 30 * time.Second
	// collectWait is how long an attempt may wait for its turn to copy result files to the node's disk (see
	// collectSlots). Uploads to the object store do not wait for a turn.
	collectWait = 45 * time.Second
	// collectSlots is how many attempts of one owner may copy result files to the node's disk at the same time. The
	// limit for all owners together is twice as high. The copying is limited because it puts load on Docker and on the
	// disk.
	collectSlots = 4
	// evictionGrace is how long the copying goes on after the task was stopped for its disk use. The program no longer
	// writes, but its space must be free before the disk manager stops waiting for it and evicts another task.
	evictionGrace = 20 * time.Second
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
	// cancel stops the copying. It is nil until the copying has begun.
	cancel atomic.Pointer[context.CancelCauseFunc]
}

// collect copies the files that the task asked for out of the container, and stores them. If that fails, the result
// says why the files are lost. The uploader is nil if the cluster has no object store.
//
// collect returns nil if the task asked for no files, or if its program never ran. It also returns nil after an outcome
// such as a pause or an infrastructure failure, or if the attempt is abandoned during the copying.
//
// If the agent restarts during the copying, the new agent process collects the files again. It can do so because the
// container is kept until the leader has the result.
func (c *collection) collect(outcome task.Outcome, upload *uploader) *task.Outputs {
	if len(c.assigned.Spec.Outputs) == 0 || c.container.handle == nil || c.times.startedAt.IsZero() || !isProgramEnd(outcome) {
		return nil
	}
	// Write stdout and stderr to disk first, because copying the files may take a while. If the agent restarted during
	// the copying, it would have to get any unwritten stdout and stderr from the container again.
	c.output.secure()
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

// collectUntilStopped copies the task's result files out of the container. If the task is stopped or the node leaves
// the cluster during the copying, the effect depends on where the files go:
//
//   - If they go to the node's disk (upload is nil), the copying is cancelled and the files are lost.
//   - If they go to the object store, the upload gets a little more time. If that is not enough, the files are
//     copied to the node's disk instead.
//
// A stop because of the task's disk use has these effects only after evictionGrace.
//
// The program's result is reported even if files are lost, unless uploader.finish discards it to rerun the task.
func (c *collection) collectUntilStopped(upload *uploader) (task.Outputs, error) {
	if c.container.state != ended {
		return task.Outputs{}, errUnconfirmed
	}
	within := c.life.attempt
	if c.life.work.Err() == nil {
		// The task has not been stopped so far, so let a later stop request cancel the copying. An earlier request does
		// not cancel it, because that request was meant to end the program and not to discard the files.
		untilStopped, release := afterGrace(c.life.wanted, c.life.work, evictionGrace)
		defer release()
		within = untilStopped
	}
	ctx, cut := context.WithCancelCause(within)
	defer cut(nil)
	c.cancel.Store(&cut)
	if upload != nil {
		return upload.collect(ctx)
	}
	return c.collectToSpool(ctx, c.spoolLimits())
}

// spoolLimits returns the limits on result files that are kept on the node's disk rather than in the object store.
func (c *collection) spoolLimits() collect.Limits {
	limits := collect.OutputLimits()
	limits.Bytes = min(limits.Bytes, c.assigned.Spec.OutputsLimit())
	return limits
}

func (c *collection) collectToSpool(ctx context.Context, limits collect.Limits) (task.Outputs, error) {
	return c.collector.collect(ctx, c.assigned.Owner, c.container.handle, c.assigned.Spec.Outputs, c.output.entry, limits)
}

// collectFallback copies the task's result files to the node's disk after their upload to the object store has failed.
// The disk has lower limits for these files than the object store, so some of them may be left out.
//
// Stopping the task does not cancel the copying, because the user should not lose the files just because the failed
// upload took time. If the node leaves the cluster, the copying is cancelled after LeaveGrace.
func (c *collection) collectFallback() (task.Outputs, error) {
	ctx, cancel := afterGrace(c.life.attempt, c.life.staying, LeaveGrace)
	defer cancel()
	return c.collectToSpool(ctx, c.spoolLimits())
}

// collector limits how many attempts on a node copy result files out of their containers at the same time.
type collector struct{ slots *shares.Pool }

func newCollector() collector { return collector{shares.NewPool(2 * collectSlots)} }

// collect copies the files at the given paths from a container to the node's disk. It stores them as a tar in the
// attempt's spool.Entry. Only a few attempts may copy at once, so collect first waits for its turn. It fails if that
// wait exceeds collectWait.
func (c collector) collect(ctx context.Context, owner string, from collect.Source, paths []string,
	entry *spool.Entry, limits collect.Limits) (task.Outputs, error) {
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

// lostReason returns the text that tells the user why the task's result files are lost. Only the texts of known errors
// are shown. Other errors get a general text, because they may contain paths of this machine.
func lostReason(err error) string {
	if stop, ok := errors.AsType[*Stopped](err); ok {
		return "the task was stopped before they were collected: " + stop.Reason
	}
	if errors.Is(err, syscall.ENOSPC) {
		return diskFullReason
	}
	for _, known := range []error{errLeaving, collect.ErrTimeout, errCollectTurn, errUnconfirmed, collect.ErrSpoolFull} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "copying them failed on the node that ran the task; see the log of its agent"
}

// isProgramEnd reports whether the outcome says how a program has ended, for example by exiting or timing out. It is
// false for outcomes such as a failed start, an infrastructure failure or a pause.
func isProgramEnd(o task.Outcome) bool {
	switch o {
	case task.Exited, task.TimedOut, task.OOMKilled, task.Cancelled, task.DeadlineExceeded:
		return true
	}
	return false
}
