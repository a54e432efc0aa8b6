package state_test

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// placePacedItems returns the attempts of the two items of a batch with a rate, which halts after one failure.
func placePacedItems(w *world) (batch task.ID, first, second task.AttemptID) {
	b := aBatch(85, 2, owned("pacer"), func(t *task.Task) { t.Spec.Delivery = task.AtMostOnce })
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

// addRecalledItems adds a slowed batch with two recalled items. One has started nevertheless, and has then been lost.
func addRecalledItems(w *world) (lost, recalled task.ID) {
	b := aBatch(84, 2, owned("recaller"))
	b.Begin.Template.Spec.InfrastructureRetries = 1
	w.register("recalling")
	w.all(b, state.StartItems{Batch: b.ID, Items: make([]state.StartedItem, 2)})
	first, second := w.place(b.Begin.ItemID(0), "recalling"), w.place(b.Begin.ItemID(1), "recalling")
	w.must(state.UpdateBatch{Batch: b.ID, Rate: new(0.01)})
	if started := w.must(state.Progress{AttemptID: first, StartedAt: w.now}).Task; started.Live().Reason != "" {
		w.t.Errorf("got %+v, want no trace of the recall", started.Live())
	}
	w.must(state.LoseAttempt{AttemptID: first})
	return first.Task, second.Task
}

func TestALostItemWaitsForItsTurn(t *testing.T) {
	w := newWorld(t)
	if lost, _ := addRecalledItems(w); !w.task(lost).Held() {
		t.Errorf("got %+v, want it held", w.task(lost))
	}
	w = newWorld(t)
	w.stamp = state.LogVersionReturnedItems - 1
	if lost, other := addRecalledItems(w); !w.task(lost).InQueue() || state.IsRecalled(w.task(other)) {
		t.Errorf("got %+v and %+v, want neither a hold nor a recall in an old log", w.task(lost), w.task(other))
	}
}

func TestAChangeRecallsTheItemsThatCannotStartSoon(t *testing.T) {
	for name, tc := range map[string]struct {
		change state.UpdateBatch
		want   [2]bool
	}{
		"a pause":           {state.UpdateBatch{Paused: new(true)}, [2]bool{true, true}},
		"a much lower rate": {state.UpdateBatch{Rate: new(0.01)}, [2]bool{true, true}},
		"a lower rate":      {state.UpdateBatch{Rate: new(0.05)}, [2]bool{false, true}},
		"a rate for both":   {state.UpdateBatch{Rate: new(0.1)}, [2]bool{}},
		"a lower limit":     {state.UpdateBatch{Parallel: 1}, [2]bool{false, true}},
		"no rate":           {state.UpdateBatch{Rate: new(0.0)}, [2]bool{}},
	} {
		w := newWorld(t)
		batch, first, second := placePacedItems(w)
		tc.change.Batch = batch
		w.must(tc.change)
		if got := [2]bool{state.IsRecalled(w.task(first.Task)), state.IsRecalled(w.task(second.Task))}; got != tc.want {
			t.Errorf("%s: got the recalls %v, want %v", name, got, tc.want)
		}
	}
}

func TestAnItemListsOnlyItsLastReturns(t *testing.T) {
	w := newWorld(t)
	batch, attempt, _ := placePacedItems(w)
	for range 3 * task.KeptAttempts {
		w.must(returning(attempt))
		w.must(state.ReleaseItems{Batch: batch, Items: []task.ID{attempt.Task}})
		attempt = w.place(attempt.Task, "paced")
	}
	if got := w.task(attempt.Task); len(got.Attempts) != task.KeptAttempts || got.LastAttempt() != 3*task.KeptAttempts+1 {
		t.Errorf("got %d attempts, of which the last has the number %d", len(got.Attempts), got.LastAttempt())
	}
}
