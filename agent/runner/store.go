package runner

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"ecs/agent/runtime/collect"
	"ecs/agent/upload"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// uploadGrace is how much longer an upload to the object store may run after one of these events:
//   - The node begins to leave the cluster. This applies to stdout, stderr and result files.
//   - The task is stopped while its result files are being uploaded. This applies only to those files.
const uploadGrace = 3 * time.Second

// reasonIncomplete tells the user why a result has less output or fewer files than the task's limits allow.
const reasonIncomplete = "only a part of the output or the files was kept, because the object store did not accept them in time and the agent had no space for them"

// minStoreWait is how long a task of a batch keeps retrying the upload of its result while the object store is failing.
// If the task's program has run for longer than this, its run time is the limit instead. Other tasks fall back to the
// node's disk, but the results of a whole batch might not fit there.
const minStoreWait = 10 * time.Minute

// uploader uploads the result of an attempt to the object store, and decides what happens if the upload fails.
type uploader struct {
	*upload.Attempt
	collection *collection
	incomplete bool        // incomplete means that result files were left out because the object store failed.
	gaveUp     atomic.Bool // gaveUp means that the upload took too long. The result is discarded and the task reruns.
}

// newUploader returns an uploader that has begun to upload the program's stdout and stderr. It returns nil if the
// cluster has no object store.
func newUploader(c *collection, uploads *upload.Service) *uploader {
	if c.assigned.Store.URL == "" {
		return nil
	}
	// The cancel function is not needed, because ctx ends together with the attempt.
	ctx, _ := afterGrace(c.life.attempt, c.life.staying, uploadGrace)
	return &uploader{collection: c,
		Attempt: uploads.Begin(ctx, c.assigned.Store, c.output.entry, c.assigned.Spec.MaxOutput, c.log)}
}

// shouldWaitForStore reports whether the attempt should wait for a failing object store to recover, instead of keeping
// its result on the node's disk. Only tasks of a batch wait, because a batch can produce enough results to fill any
// disk before they are read. On a full disk, the result would be truncated, or older results would be deleted to make
// room.
func (s *uploader) shouldWaitForStore() bool {
	c := s.collection
	return c.assigned.ID.Task.IsItem() && s.Usable() && c.container.state == ended && c.life.work.Err() == nil && c.life.staying.Err() == nil
}

// keepWaiting reports whether there is still time to wait for the object store to recover and accept the attempt's
// result. The wait counts from the program's end. It may last 10 minutes (minStoreWait), or as long as the program ran
// if that is longer. There is a limit because the attempt's CPU and memory stay reserved during the wait.
//
// If the time is up and the task is at_least_once, keepWaiting sets s.gaveUp, which makes the task run again.
func (s *uploader) keepWaiting() bool {
	c := s.collection
	if !s.gaveUp.Load() && time.Since(c.times.endedAt) < max(minStoreWait, c.times.Run) {
		return true
	}
	s.gaveUp.Store(c.assigned.Spec.Delivery == task.AtLeastOnce)
	return false
}

// collect uploads the task's result files to the object store. If the upload fails or is cancelled, collect keeps as
// many files as possible on the node's disk instead.
//
// The given context is cancelled when the task is stopped or the node leaves the cluster. The upload may then continue
// for another 3 s (uploadGrace).
func (s *uploader) collect(interrupt context.Context) (task.Outputs, error) {
	uploading, cancel := afterGrace(s.collection.life.attempt, interrupt, uploadGrace)
	defer cancel()
	for waitForStore := s.shouldWaitForStore(); ; {
		s.collection.output.entry.SpareOthers(waitForStore)
		s.incomplete = false
		kept, stalled, err := s.try(interrupt, uploading)
		if !waitForStore || !stalled || s.collection.life.abandoned() {
			return kept, err
		}
		if waitForStore = s.shouldWaitForStore() && interrupt.Err() == nil && s.keepWaiting(); s.gaveUp.Load() {
			return kept, err
		}
	}
}

// try uploads the task's result files to the object store. If the upload fails, it copies them to the node's disk
// instead. The result `stalled` means that neither worked: the object store did not accept the files in time, and the
// disk could not keep all of them.
func (s *uploader) try(interrupt, uploading context.Context) (kept task.Outputs, stalled bool, err error) {
	c := s.collection
	job := upload.Files{From: c.container.handle, Paths: c.assigned.Spec.Outputs, ReadTimeout: collectTimeout,
		Bytes: c.assigned.Spec.OutputsLimit(), FallbackBytes: c.output.spool.TarRoom()}
	stored, final, err := s.Files(uploading, job)
	switch {
	case err == nil || c.life.abandoned():
		return stored, false, err
	case !errors.Is(err, objectstore.ErrStalled) && !errors.Is(err, upload.ErrUnusable) && uploading.Err() == nil:
		c.output.entry.SpareOthers(false)
		// The error came from reading the container, not from the object store. The container may simply have too many
		// files. So copy the files to the node's disk instead, up to the smaller limits that apply there.
		kept, err = c.collectFallback()
		return kept, false, err
	}
	limits := collect.Limits{Bytes: min(job.Bytes, c.output.spool.TarRoom()), Entries: task.MaxStoredEntries}
	kept, err = c.collectToSpool(interrupt, limits)
	if err != nil {
		limits = c.spoolLimits()
		kept, err = c.collectFallback()
	}
	if err == nil && (!kept.Truncated || limits.Bytes == job.Bytes && kept.Entries < limits.Entries) {
		return kept, false, nil // The node's disk now holds every file that an upload would have included.
	}
	stalled = true
	if !final && interrupt.Err() == nil {
		job.FallbackBytes = 0
		stored, _, err := s.Files(uploading, job)
		if err == nil {
			return stored, false, nil
		}
		stalled = errors.Is(err, objectstore.ErrStalled) || uploading.Err() != nil
	}
	s.incomplete = true
	return kept, stalled, err
}

// finish waits for the upload of the attempt's stdout and stderr, and records in result what the object store has
// received. In two cases, finish discards the result of an at_least_once task, so that the task runs again:
//
//   - The object store kept failing until the attempt's time to wait for it ran out.
//   - The node is leaving the cluster, and some output or result files were lost because their upload failed.
func (s *uploader) finish(result *task.Result) {
	c := s.collection
	persist := func(fitsSpool bool) bool {
		return s.shouldWaitForStore() && (!fitsSpool || c.output.spool.HalfFull()) && s.keepWaiting()
	}
	whole := s.Finish(result, persist) && !s.incomplete
	c.times.addOutput()
	switch {
	case s.gaveUp.Load():
		*result = task.Result{Outcome: task.Interrupted, Reason: task.StoreFailedReason}
	case whole:
	case errors.Is(context.Cause(c.life.staying), errLeaving) && c.assigned.Spec.Delivery == task.AtLeastOnce:
		c.life.abandon(errLeaving)
	case result.Reason == "":
		result.Reason = reasonIncomplete
	default:
		result.Reason += "; " + reasonIncomplete
	}
}

// afterGrace returns a child of the parent context. The child is cancelled one grace period after the trigger context
// has ended, and gets the trigger's cause.
func afterGrace(parent, trigger context.Context, grace time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	unwatch := context.AfterFunc(trigger, func() {
		late := time.AfterFunc(grace, func() { cancel(context.Cause(trigger)) })
		context.AfterFunc(ctx, func() { late.Stop() })
	})
	return ctx, func() { unwatch(); cancel(nil) }
}
