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

// lastUpload is how long the upload of a result may continue after the node has begun to leave the cluster. The same
// limit applies if the task is stopped during the upload of its files.
const lastUpload = 3 * time.Second

// reasonIncomplete tells the user why a result has less output or fewer files than the task's limits allow.
const reasonIncomplete = "only a part of the output or the files was kept, because the object store did not accept them in time and the agent had no space for them"

// leastWait is the minimum time for which a task of a batch keeps trying to upload its result to a failing object
// store. Such tasks wait because the results of a whole batch would not fit on the node's disk.
const leastWait = 10 * time.Minute

// storer uploads the result of an attempt to the object store, and decides what happens if the upload fails.
type storer struct {
	*upload.Attempt
	collection *collection
	incomplete bool        // incomplete means that result files were left out because the object store failed.
	gaveUp     atomic.Bool // gaveUp means that the wait for the object store has timed out, so the task must run again.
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

// spares reports whether the attempt should wait for a failing object store to recover. An attempt that does not wait
// keeps its result on the node's disk, where the result may be cut short or displace other results. Only the tasks of a
// batch wait, because a batch could fill any disk before its results are read.
func (s *storer) spares() bool {
	c := s.collection
	return c.assigned.ID.Task.IsItem() && s.Usable() && c.container.state == ended && c.life.work.Err() == nil && c.life.staying.Err() == nil
}

// waitsLonger reports whether an attempt should keep waiting for a failing object store. A waiting attempt still
// occupies its reserved CPU and memory. It therefore waits only as long as its program has run, but at least leastWait.
// After that time, waitsLonger sets gaveUp so that the task runs again, unless the task may run only once.
func (s *storer) waitsLonger() bool {
	c := s.collection
	if !s.gaveUp.Load() && time.Since(c.times.endedAt) < max(leastWait, c.times.Run) {
		return true
	}
	s.gaveUp.Store(c.assigned.Spec.Delivery == task.AtLeastOnce)
	return false
}

// collect uploads the task's result files to the object store. Once the context cut has ended, the upload may continue
// only for the duration lastUpload. If the upload fails or is cancelled, collect keeps as many files as possible on the
// node's disk instead.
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

// try uploads the task's result files, and falls back to the node's disk if the upload fails. stalled is true if files
// are missing because the object store did not accept them in time.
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
		// The error came from the container and not from the object store. The container may simply have had too many
		// files. The files are therefore copied again, this time to the node's disk, where smaller limits apply.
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

// finish waits until the object store has the attempt's output, and records the upload in result. In two cases it makes
// the task run again instead. The first is that the attempt has given up waiting for the store. The second is that the
// result is incomplete because the node is leaving the cluster, and the task may be repeated.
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

// afterGrace returns a context that ends when parent ends. It also ends once the duration grace has passed after the
// end of signal, and then has the same cause as signal.
func afterGrace(parent, signal context.Context, grace time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	unwatch := context.AfterFunc(signal, func() {
		late := time.AfterFunc(grace, func() { cancel(context.Cause(signal)) })
		context.AfterFunc(ctx, func() { late.Stop() })
	})
	return ctx, func() { unwatch(); cancel(nil) }
}
