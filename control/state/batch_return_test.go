package state_test

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// placePacedItems returns the attempts of the two items of a batch with a rate, which halts after one failure.
func placePacedItems(w *world) (batch task.ID, first, second task.AttemptID) {
	b := aBatch(83, 2, owned("pacer"), func(t *task.Task) { t.Spec.Delivery = task.AtMostOnce })
	b.Begin.Rate, b.Begin.Halt = 0.5, state.Halt{Failures: 1}
	w.register("paced")
	w.all(b, state.StartItems{Batch: b.ID, Items: make([]state.StartedItem, 2)})
	return b.ID, w.place(b.Begin.ItemID(0), "paced"), w.place(b.Begin.ItemID(1), "paced")
}

func returning(id task.AttemptID) state.Finish {
	return state.Finish{AttemptID: id, Result: task.Result{Outcome: task.Cancelled, Reason: task.ReturnedReason}}
}

// addReturnedItems adds a batch with two items that have given their node back. One of them is released.
func addReturnedItems(w *world) {
	batch, first, second := placePacedItems(w)
	w.all(returning(first), returning(second))
	w.must(state.ReleaseItems{Batch: batch, Items: []task.ID{first.Task}})
	if !w.task(first.Task).InQueue() || !w.task(second.Task).Held() {
		w.t.Fatalf("got %+v, want one item in the queue and one held", w.sn().Batch(batch))
	}
}

func TestAReturnedItemWaitsWithoutAFailure(t *testing.T) {
	w := newWorld(t)
	addReturnedItems(w)
	for item := range w.sn().Unfinished() {
		if lost, failed := item.Failures(); lost+failed+len(item.PassedOn()) > 0 {
			t.Errorf("the attempt counts as a failure: %+v", item.Attempts)
		}
	}
	if got := w.sn().WaitingOf("pacer"); got.Failed != 0 || got.Running != 0 || w.node("paced").Attempts != 0 {
		t.Errorf("got %+v, want no failure and no reservation", got)
	}
}

func TestAnItemIsNotReturnedIfItMustEnd(t *testing.T) {
	for name, tc := range map[string]struct {
		before func(w *world, item, other task.AttemptID)
		want   task.Outcome
	}{
		"its batch has halted": {func(w *world, _, other task.AttemptID) { w.finish(other, task.TimedOut) }, task.Cancelled},
		"its deadline has passed": {func(w *world, item, _ task.AttemptID) {
			w.must(state.Stop{Task: item.Task, Outcome: task.DeadlineExceeded})
		}, task.DeadlineExceeded},
		"it has started": {func(w *world, item, _ task.AttemptID) {
			w.must(state.Progress{AttemptID: item, StartedAt: w.now.Add(time.Second)})
		}, task.Interrupted},
	} {
		w := newWorld(t)
		_, item, other := placePacedItems(w)
		tc.before(w, item, other)
		got := w.must(returning(item)).Task.Result
		if got == nil || got.Outcome != tc.want || got.Reason == task.ReturnedReason {
			t.Errorf("%s: got %+v, want %s with a reason of its own", name, got, tc.want)
		}
	}
}
