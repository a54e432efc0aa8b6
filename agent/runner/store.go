package runner

import (
	"context"
	"errors"
	"time"

	"ecs/agent/files"
	"ecs/agent/upload"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// lastUpload is how long an upload continues when the node leaves, or when the task is stopped after
// its program has ended.
const lastUpload = 3 * time.Second

// reasonIncomplete explains why a result is shorter than its task allows.
const reasonIncomplete = "only a part of the output or the files was kept, because the object store did not accept them in time and the agent had no room for them"

// beginUpload starts to upload the output, if the cluster has an object store.
func (r *Runner) beginUpload() {
	if place := r.assigned.Store; place.URL != "" {
		ctx, _ := afterGrace(r.life.attempt, r.life.staying, lastUpload) // it ends with the attempt
		r.upload = r.cfg.Uploads.Begin(ctx, place, r.entry, r.assigned.Spec.MaxOutput, r.log)
	}
}

// collectToStore uploads the task's files. If that fails, or soon after cut has ended, it keeps as many
// as possible in the spool instead.
func (r *Runner) collectToStore(cut context.Context) (task.Outputs, error) {
	uploading, cancel := afterGrace(r.life.attempt, cut, lastUpload)
	defer cancel()
	for {
		waits := r.waitsForStore() && cut.Err() == nil
		r.entry.SpareOthers(waits)
		r.incomplete = false
		kept, stalled, err := r.tryStore(cut, uploading)
		if !waits || !stalled || r.life.abandoned() {
			return kept, err
		}
	}
}

// waitsForStore reports whether the attempt rather waits for a store that fails than loses a part of its result, or
// displaces other results in the spool. Items do, because a batch could fill any spool before it is read.
func (r *Runner) waitsForStore() bool {
	return r.assigned.ID.Task.IsItem() && r.upload.Usable() && r.life.work.Err() == nil && r.life.staying.Err() == nil
}

// tryStore is one try of collectToStore. stalled is true if files are missing because the store did not accept them in time.
func (r *Runner) tryStore(cut, uploading context.Context) (kept task.Outputs, stalled bool, err error) {
	job := upload.Files{From: r.container.handle, Paths: r.assigned.Spec.Outputs, Silence: collectTimeout,
		Bytes: r.assigned.Spec.OutputsLimit(), Room: r.cfg.Spool.TarRoom()}
	stored, final, err := r.upload.Files(uploading, job)
	switch {
	case err == nil || r.life.abandoned():
		return stored, false, err
	case !errors.Is(err, objectstore.ErrStalled) && !errors.Is(err, upload.ErrUnusable) && uploading.Err() == nil:
		r.entry.SpareOthers(false)
		kept, err = r.collectLeast() // the container has failed, perhaps only for its many files
		return kept, false, err
	}
	limits := files.Limits{Bytes: min(job.Bytes, r.cfg.Spool.TarRoom()), Entries: task.MaxStoredEntries}
	kept, err = r.collectToSpool(cut, limits)
	if err != nil {
		limits = r.spoolLimits()
		kept, err = r.collectLeast()
	}
	if err == nil && (!kept.Truncated || limits.Bytes == job.Bytes && kept.Entries < limits.Entries) {
		return kept, false, nil // the store would have no more
	}
	stalled = true
	if !final && cut.Err() == nil {
		job.Room = 0
		stored, _, err := r.upload.Files(uploading, job)
		if err == nil {
			return stored, false, nil
		}
		stalled = errors.Is(err, objectstore.ErrStalled) || uploading.Err() != nil
	}
	r.incomplete = true
	return kept, stalled, err
}

// collectLeast keeps the files that a cluster without an object store would keep. There they would be
// in the spool by now, so a stop of the task does not end this, and a node that leaves gives it some time.
func (r *Runner) collectLeast() (task.Outputs, error) {
	ctx, cancel := afterGrace(r.life.attempt, r.life.staying, LeaveGrace)
	defer cancel()
	return r.collectToSpool(ctx, r.spoolLimits())
}

// finishUpload waits until the store has the output of a result, and records that in the result. If the
// result lacks something because the node leaves, it abandons the attempt so that the task runs again.
func (r *Runner) finishUpload(result *task.Result) {
	if r.upload == nil || r.life.abandoned() {
		return
	}
	persist := func(fitsSpool bool) bool { return r.waitsForStore() && (!fitsSpool || r.cfg.Spool.HalfFull()) }
	whole := r.upload.Finish(result, persist) && !r.incomplete
	r.times.addOutput()
	switch {
	case whole:
	case errors.Is(context.Cause(r.life.staying), errLeaving) && r.assigned.Spec.Delivery == task.AtLeastOnce:
		r.life.abandon(errLeaving)
	case result.Reason == "":
		result.Reason = reasonIncomplete
	default:
		result.Reason += "; " + reasonIncomplete
	}
}

// afterGrace returns a context that ends with parent, or a grace period after signal has ended. It then
// has the cause of signal.
func afterGrace(parent, signal context.Context, grace time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	unwatch := context.AfterFunc(signal, func() {
		late := time.AfterFunc(grace, func() { cancel(context.Cause(signal)) })
		context.AfterFunc(ctx, func() { late.Stop() })
	})
	return ctx, func() { unwatch(); cancel(nil) }
}
