package state_test

import (
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

func TestItemsStartWithTheirFilesWhichStayForARetry(t *testing.T) {
	w, id := newWorld(t), batchID(1)
	store := func(n int) state.StoreBatch {
		cmd := aBatch(n, 3, owned("ann"))
		cmd.Begin.ItemFilesOf = id
		return cmd
	}
	note := func(name string, first, count int) state.NoteItemFiles {
		return state.NoteItemFiles{Batch: id, Bundle: task.Bundle{Name: name, Bytes: 100, First: first, Count: count}}
	}
	w.must(store(1))
	wantCode(t, w.do(note("gap", 1, 1)).Err, task.CodeBadRequest)
	wantCode(t, w.do(note("beyond", 0, 4)).Err, task.CodeBadRequest)
	w.must(note("first", 0, 2))
	w.must(note("repeated", 0, 2))
	if w.must(state.StartItems{Batch: id, Items: make([]state.StartedItem, 3)}); w.sn().Batch(id).Started != 2 {
		t.Errorf("%d items have started, want the two that have files", w.sn().Batch(id).Started)
	}
	w.must(note("overlapping", 1, 2))
	restored := w.copy(state.Limits{}).Snapshot()
	for index, want := range []string{"first", "first", "overlapping"} {
		if got, _ := restored.Batch(id).FindItemFiles(index); got.Name != want {
			t.Errorf("item %d: got the bundle %q, want %q", index, got.Name, want)
		}
	}
	if before, after := w.sn().StoredBy("ann"), restored.StoredBy("ann"); before != 200 || after != 200 {
		t.Errorf("got %d stored bytes, and %d after a restore, want 200", before, after)
	}

	w.must(state.StopBatch{Batch: id, Outcome: task.Cancelled})
	w.must(store(2))
	forget := state.ForgetBatches{Batches: []task.ID{id}}
	if w.must(forget); w.sn().Batch(id) == nil {
		t.Fatal("the batch was forgotten while a retry needs its files")
	}
	w.must(state.StopBatch{Batch: batchID(2), Outcome: task.Cancelled})
	if w.must(forget); w.sn().Batch(id) != nil || w.sn().StoredBy("ann") != 0 {
		t.Error("the batch or its stored bytes have remained")
	}
	wantCode(t, w.do(store(3)).Err, task.CodeNothingToRetry)
}
