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

// lastUpload is how long the upload of a result may continue after the node has begun to leave the cluster. An upload
// of result files gets the same extra time if the task is stopped during that upload.
const lastUpload = 3 * time.Second

// reasonIncomplete tells the user why a result has less output or fewer files than the task's limits allow.
const reasonIncomplete = "only a part of the output or the files was kept, because the object store did not accept them in time and the agent had no space for them"

// leastWait is the minimum time for which a task of a batch keeps trying to upload its result while the object store is
// failing. Such tasks wait because the results of a whole batch might not fit on the node's disk.
const leastWait = 10 * time.Minute

// storer uploads the result of an attempt to the object store, and decides what happens if the upload fails.
type storer struct {
	*upload.Attempt
	collection *collection
	incomplete bool        // incomplete means that result files were left out because the object store failed.
	gaveUp     atomic.Bool // gaveUp means that the upload took too long. The result is discarded and the task reruns.
}

// newStorer returns a storer that has begun to upload the program's stdout and stderr. It returns nil if the cluster
// has no object store.
func newStorer(c *collection, uploads *upload.Service) *storer {
	if c.assigned.Store.URL == "" {
		return nil
	}
	// The cancel function is not needed, because ctx ends together with the attempt.
	ctx, _ := afterGrace(c.life.attempt, c.life.staying, lastUpload)
	return &storer{collection: c, Attempt: uploads.Begin(ctx, c.assigned.Store, c.output.entry, c.assigned.Spec.MaxOutput, c.log)}
}

// spares reports whether the attempt should wait for a failing object store to recover, instead of keeping its result
// on the node's disk. Space for results on that disk is limited, so the result might be truncated, or older results
// might be deleted to make room. Only tasks of a batch wait, because a batch can produce enough results to fill any
// disk before they are read.
func (s *storer) spares() bool {
	c := s.collection
	return c.assigned.ID.Task.IsItem() && s.Usable() && c.container.state == ended && c.life.work.Err() == nil && c.life.staying.Err() == nil
}

// waitsLonger reports whether an attempt should keep waiting for a failing object store. The wait is limited, because
// the attempt's CPU and memory stay reserved meanwhile. The limit is the program's run time or leastWait, whichever is
// longer. Once it has passed, waitsLonger sets gaveUp so that the task runs again, unless the task may run only once.
func (s *storer) waitsLonger() bool {
	c := s.collection
	if !s.gaveUp.Load() && time.Since(c.times.endedAt) < max(leastWait, c.times.Run) {
		return true
	}
	s.gaveUp.Store(c.assigned.Spec.Delivery == task.AtLeastOnce)
	return false
}

// collect uploads the task's result files to the object store. The parameter cut is a context that ends if the task is
// stopped or the node leaves the cluster. The upload may then continue for the duration lastUpload. If the upload fails
// or is cancelled, collect keeps as many files as possible on the node's disk instead.
func (s *storer) collect(cut context.Context) (task.Outputs, error) {
	uploading, cancel := afterGrace(s.collection.life.attempt, cut, lastUpload)
	defer cancel()
	for spares := s.spares(); ; {
		s.collection.output.entry.SpareOthers(spares)
		s.incomplete = false
		kept, stalled, err := s.try(cut, uploading)
		if !spares || !stalled || s.collection.life.abandoned() {
			return kept, err
		}
		if spares = s.spares() && cut.Err() == nil && s.waitsLonger(); s.gaveUp.Load() {
			return kept, err
		}
	}
}

// try uploads the task's result files. If the upload fails, it copies them to the node's disk instead. stalled is true
// if the object store did not accept the files in time, and not all of them could be kept on the disk either.
func (s *storer) try(cut, uploading context.Context) (kept task.Outputs, stalled bool, err error) {
	c := s.collection
	job := upload.Files{From: c.container.handle, Paths: c.assigned.Spec.Outputs, Silence: collectTimeout,
		Bytes: c.assigned.Spec.OutputsLimit(), Room: c.output.spool.TarRoom()}
	stored, final, err := s.Files(uploading, job)
	switch {
	case err == nil || c.life.abandoned():
		return stored, false, err
	case !errors.Is(err, objectstore.ErrStalled) && !errors.Is(err, upload.ErrUnusable) && uploading.Err() == nil:
		c.output.entry.SpareOthers(false)
		// The error came from reading the container, not from the object store. The container may simply have too many
		// files. So copy the files to the node's disk instead, up to the smaller limits that apply there.
		kept, err = c.collectLeast()
		return kept, false, err
	}
	limits := collect.Limits{Bytes: min(job.Bytes, c.output.spool.TarRoom()), Entries: task.MaxStoredEntries}
	kept, err = c.collectToSpool(cut, limits)
	if err != nil {
		limits = c.spoolLimits()
		kept, err = c.collectLeast()
	}
	if err == nil && (!kept.Truncated || limits.Bytes == job.Bytes && kept.Entries < limits.Entries) {
		return kept, false, nil // The node's disk now holds every file that an upload would have included.
	}
	stalled = true
	if !final && cut.Err() == nil {
		job.Room = 0
		stored, _, err := s.Files(uploading, job)
		if err == nil {
			return stored, false, nil
		}
		stalled = errors.Is(err, objectstore.ErrStalled) || uploading.Err() != nil
	}
	s.incomplete = true
	return kept, stalled, err
}

// finish waits until the object store has the attempt's output, and records the upload in result. It discards the
// result, so that the task runs again, in two cases:
//
//   - The attempt has given up waiting for the store.
//   - The node is leaving the cluster, the result is incomplete, and the task is allowed to run more than once.
func (s *storer) finish(result *task.Result) {
	c := s.collection
	persist := func(fitsSpool bool) bool {
		return s.spares() && (!fitsSpool || c.output.spool.HalfFull()) && s.waitsLonger()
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

// afterGrace returns a child context of parent. Once signal has ended and grace has passed, the child is cancelled with
// signal's cause.
func afterGrace(parent, signal context.Context, grace time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	unwatch := context.AfterFunc(signal, func() {
		late := time.AfterFunc(grace, func() { cancel(context.Cause(signal)) })
		context.AfterFunc(ctx, func() { late.Stop() })
	})
	return ctx, func() { unwatch(); cancel(nil) }
}
