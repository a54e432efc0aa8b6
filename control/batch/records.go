package batch

import (
	"context"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/task"
)

// errStoreFails does not name the store, which is the operator's business.
var errStoreFails = &task.Error{Code: task.CodeBusy,
	Message: "the object store that has the results of this batch fails at the moment; try again later, or ask an operator to run `ecsctl doctor`"}

// openBundles is for how many batches a Records keeps a bundle open. Each takes up to 1 MiB of memory.
const openBundles = 8

// Records reads the records of finished items, from the state or from the object store. Reading those of
// a batch in the order of their positions is quick. It must not be used concurrently.
type Records struct {
	service *Service
	bundles map[task.ID]*objects.RecordReader // the last one that was used, by batch
	warned  bool
}

// Records returns a reader of records for one request.
func (s *Service) Records() *Records {
	return &Records{service: s, bundles: make(map[task.ID]*objects.RecordReader)}
}

// Get returns the record for an index of a batch's Ends. It returns nil if the item never became a task, or
// if its record was deleted or lost. The error is that of ctx, or a *task.Error if the store fails.
func (r *Records) Get(ctx context.Context, b *state.Batch, end int) (t *task.Task, err error) {
	sn := r.service.log.Snapshot()
	if t := sn.Task(b.ItemID(b.Ends[end].Index())); t != nil {
		return t, nil
	}
	if !r.bundles[b.ID()].Has(end) {
		now := sn.Batch(b.ID()) // more results may have moved since b
		moved := now.MovedAt(end)
		if moved == nil {
			return nil, nil
		}
		if len(r.bundles) == openBundles {
			clear(r.bundles)
		}
		r.bundles[b.ID()], err = r.service.keeping.Store.ReadRecords(now, moved.Bundle)
	}
	if err == nil {
		t, err = r.bundles[b.ID()].Get(ctx, end)
	}
	if err == nil || ctx.Err() != nil {
		return t, ctx.Err()
	}
	if !r.warned {
		r.service.logger.WarnContext(ctx, "could not read the results of a batch from the object store", "batch", b.ID(), "err", err)
		r.warned = true
	}
	if objects.IsLost(err) {
		return nil, nil
	}
	return nil, errStoreFails
}
