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
// its program has ended. The spool gets the rest of LeaveGrace.
const lastUpload = 3 * time.Second

// reasonIncomplete explains why a result is shorter than its task allows.
const reasonIncomplete = "only a part of the output or the files was kept, because the object store did not accept them in time and the agent had no room for them"

// beginUpload starts to upload the output, if the cluster has an object store.
func (r *Runner) beginUpload() {
	if place := r.assigned.Store; place.URL != "" {
		r.upload = r.cfg.Uploads.Begin(r.life.attempt, place, r.entry, r.assigned.Spec.MaxOutput, r.log)
	}
}

// collectToStore uploads the task's files. If that fails, it keeps as many as possible in the spool,
// and at least those that a cluster without a store would keep. It ends soon after cut has ended.
func (r *Runner) collectToStore(cut context.Context) (task.Outputs, error) {
	uploading, endUpload := afterGrace(r.life.attempt, cut, lastUpload)
	defer endUpload()
	keeping, endKeeping := afterGrace(r.life.attempt, cut, LeaveGrace)
	defer endKeeping()
	job := upload.Files{From: r.container.handle, Paths: r.assigned.Spec.Outputs, Silence: collectTimeout,
		Limits: files.Limits{Bytes: r.assigned.Spec.OutputsLimit(), Entries: task.MaxStoredEntries},
		Room:   max(task.MaxOutputsBytes, r.cfg.Spool.Free()/2)} // so that large files displace no other output
	stored, waitedLong, err := r.upload.Files(uploading, job)
	switch {
	case err == nil || r.life.abandoned():
		return stored, err
	case !errors.Is(err, objectstore.ErrStalled) && !errors.Is(err, upload.ErrUnusable) && uploading.Err() == nil:
		return r.collectToSpool(keeping, r.spoolLimits()) // the container has failed, perhaps only for its many files
	}
	limits := files.Limits{Bytes: min(job.Limits.Bytes, job.Room), Entries: job.Limits.Entries}
	if cut.Err() != nil {
		limits = r.spoolLimits() // there is little time
	}
	kept, err := r.collectToSpool(keeping, limits)
	if err != nil && limits != r.spoolLimits() {
		limits = r.spoolLimits()
		kept, err = r.collectToSpool(keeping, limits)
	}
	if err == nil && (!kept.Truncated || limits == job.Limits) {
		return kept, nil
	}
	if !waitedLong && cut.Err() == nil {
		job.Room = 0
		if stored, _, err := r.upload.Files(uploading, job); err == nil {
			return stored, nil
		}
	}
	r.incomplete = true
	return kept, err
}

// finishUpload waits until the store has the output of a result, and records that in the result. If the
// result lacks something because the node leaves, it abandons the attempt so that the task runs again.
func (r *Runner) finishUpload(result *task.Result) {
	if r.upload == nil || r.life.abandoned() {
		return
	}
	ctx, cancel := afterGrace(r.life.attempt, r.life.staying, lastUpload)
	defer cancel()
	whole := r.upload.Finish(ctx, result) && !r.incomplete
	r.times.addOutput()
	switch {
	case whole:
	case errors.Is(context.Cause(r.life.staying), errLeaving) && r.assigned.Spec.Delivery == task.AtLeastOnce:
		r.life.abandon(errLeaving)
	case result.Reason == "":
		result.Reason = reasonIncomplete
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
