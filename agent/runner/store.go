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

// lastUpload is how long an upload continues when the node leaves, or when the task is stopped after
// its program has ended.
const lastUpload = 3 * time.Second

// reasonIncomplete explains why a result is shorter than its task allows.
const reasonIncomplete = "only a part of the output or the files was kept, because the object store did not accept them in time and the agent had no space for them"

// leastWait is how long an item waits at least for a store that fails; see storer.spares.
const leastWait = 10 * time.Minute

// storer brings the result of an attempt into the object store, and decides what happens if that fails.
type storer struct {
	*upload.Attempt
	collection *collection
	incomplete bool        // files were left out because the store failed
	gaveUp     atomic.Bool // the attempt has waited in vain, and must run again
}

// newStorer starts to upload the output. It returns nil if the cluster has no object store.
func newStorer(c *collection, uploads *upload.Service) *storer {
	if c.assigned.Store.URL == "" {
		return nil
	}
	ctx, _ := afterGrace(c.life.attempt, c.life.staying, lastUpload) // it ends with the attempt
	return &storer{collection: c, Attempt: uploads.Begin(ctx, c.assigned.Store, c.output.entry, c.assigned.Spec.MaxOutput, c.log)}
}

// spares reports whether the attempt waits for a store that fails, instead of losing a part of its result or
// displacing other results in the spool. Items do, because a batch could fill any spool before it is read.
func (s *storer) spares() bool {
	c := s.collection
	return c.assigned.ID.Task.IsItem() && s.Usable() && c.container.state == ended && c.life.work.Err() == nil && c.life.staying.Err() == nil
}

// waitsLonger reports whether such an attempt tries the store again. It keeps other tasks from its CPU and memory
// meanwhile, so it waits only as long as it would take to run again, or leastWait. It then gives up, unless it may run only once.
func (s *storer) waitsLonger() bool {
	c := s.collection
	if !s.gaveUp.Load() && time.Since(c.times.endedAt) < max(leastWait, c.times.Run) {
		return true
	}
	s.gaveUp.Store(c.assigned.Spec.Delivery == task.AtLeastOnce)
	return false
}

// collect uploads the task's files. If that fails, or soon after cut has ended, it keeps as many
// as possible in the spool instead.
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

// try is one try of collect. stalled is true if files are missing because the store did not accept them in time.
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
		kept, err = c.collectLeast() // the container has failed, perhaps only for its many files
		return kept, false, err
	}
	limits := collect.Limits{Bytes: min(job.Bytes, c.output.spool.TarRoom()), Entries: task.MaxStoredEntries}
	kept, err = c.collectToSpool(cut, limits)
	if err != nil {
		limits = c.spoolLimits()
		kept, err = c.collectLeast()
	}
	if err == nil && (!kept.Truncated || limits.Bytes == job.Bytes && kept.Entries < limits.Entries) {
		return kept, false, nil // the store would have no more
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

// finish waits until the store has the output of a result, and records that in the result. If the result
// lacks something because the node leaves, or because the attempt has given up, the task runs again.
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
