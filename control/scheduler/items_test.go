package scheduler

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
)

// finishedBatch makes a batch whose items have all been tasks, and have been cancelled.
func (r *record) finishedBatch(owner string, items int) *state.Batch {
	id := task.ID(fmt.Sprintf("%0*d", state.BatchIDLength, r.index))
	template := &task.Task{ID: id, Owner: owner, Spec: task.Spec{Image: "busybox:1"}.WithDefaults(task.V2, false)}
	r.apply(time.Now(), state.StoreBatch{ID: id, Begin: &state.Batch{Template: template, Items: items, Parallel: items, PieceCount: 1}, Pieces: []state.Piece{{}}})
	r.apply(time.Now(), state.StartItems{Batch: id, Items: make([]state.StartedItem, items)})
	r.apply(time.Now(), state.StopBatch{Batch: id, Outcome: task.Cancelled})
	return r.store.Snapshot().Batch(id)
}

func TestABatchDisplacesNoRecordOfAnotherKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 100
		r := &record{T: t, store: state.NewStore(state.Limits{})}
		for i := range most {
			id := task.ID(fmt.Sprint("t", i))
			r.apply(time.Now(), state.Submit{Task: &task.Task{ID: id, Owner: "ann", Spec: task.Spec{Image: "busybox:1"}.WithDefaults(task.V2, false)}})
			r.apply(time.Now(), state.Stop{Task: id, Outcome: task.Cancelled})
		}
		small, medium, large := r.finishedBatch("ann", 20), r.finishedBatch("cy", 200), r.finishedBatch("bob", 2000)

		ctx, stop := context.WithCancel(t.Context())
		var reaper sync.WaitGroup
		defer reaper.Wait()
		defer stop()
		reaper.Go(func() {
			_ = (&Scheduler{state: r, failures: place.NewFailures()}).Reap(ctx, most, func() bool { return false })
		})
		synctest.Wait()

		sn, kept := r.store.Snapshot(), make(map[string]int)
		for records := range sn.Records() {
			if records.Items {
				kept[records.Owner] = records.Count
			}
		}
		if sn.Counts().Finished != 2*most || sn.Task("t0") == nil || kept["ann"] != small.Items || kept["bob"] < most/3 || kept["cy"] < most/3 {
			t.Errorf("got %d records, of items %v; want all single tasks, all of the small batch, and a fair share of the others", sn.Counts().Finished, kept)
		}
		for _, b := range []*state.Batch{medium, large} {
			if sn.Task(b.ItemID(0)) != nil || sn.Task(b.ItemID(b.Items-1)) == nil {
				t.Errorf("the batch of %s has not lost its oldest records first", b.Template.Owner)
			}
		}
	})
}

func TestWithAStoreOnlyTheRecordsOfDeletedBatchesAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &record{T: t, store: state.NewStore(state.Limits{})}
		kept, deleted := r.finishedBatch("ann", 200), r.finishedBatch("ann", 200)
		r.apply(time.Now(), state.ForgetBatches{Batches: []task.ID{deleted.ID()}})

		ctx, stop := context.WithCancel(t.Context())
		var reaper sync.WaitGroup
		defer reaper.Wait()
		defer stop()
		reaper.Go(func() {
			_ = (&Scheduler{state: r, failures: place.NewFailures()}).Reap(ctx, 100, func() bool { return true })
		})
		for _, others := range []int{10, 0} {
			synctest.Wait()
			if sn := r.Snapshot(); sn.Batch(kept.ID()).ResultsGone() > 0 || sn.Counts().Finished != kept.Items+others {
				t.Errorf("got %d records, want all of the batch and %d others", sn.Counts().Finished, others)
			}
			time.Sleep(task.DefaultRetention + time.Minute) // on the simulated clock
		}
	})
}
